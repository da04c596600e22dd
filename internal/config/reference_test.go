package config

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
)

var writeReference = flag.Bool("write-reference", false, "rewrite the tables of docs/reference/configuration.md")

const referencePage = "../../docs/reference/configuration.md"

// keysMark precedes the generated part of the page.
const keysMark = "<!-- \"make reference\" generates the rest of this page. -->\n"

func mustSchemaNode(t *testing.T) (root schemaNode) {
	t.Helper()
	if err := json.Unmarshal(Schema(), &root); err != nil {
		t.Fatal(err)
	}
	return root
}

func TestTheReferenceIsCurrent(t *testing.T) {
	got := mustRead(t, referencePage)
	intro, _, _ := strings.Cut(got, keysMark)
	want := intro + keysMark + mustSchemaNode(t).reference(t) + reloadReference()
	if *writeReference {
		if err := os.WriteFile(referencePage, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if got != want {
		t.Error(`docs/reference/configuration.md differs from the schema; run "make reference", also after a merge conflict`)
	}
	for _, s := range specs() {
		if !strings.Contains(want, "`"+s.path+"`") {
			t.Errorf("the reference lacks %s", s.path)
		}
	}
}

func TestTheDocumentedDefaultsAreTheLoadedOnes(t *testing.T) {
	const file = "outbox: [{table: public.outbox}]\ntopics: {routes: [{match: a, topic: b}]}\n"
	c, keys := mustParse(t, minimal(file)), mustRead(t, referencePage)
	for _, s := range specs() {
		now := mustField(t, c, s.path)
		isValue := !isGroup(now.Type()) && !isGroupList(now.Type())
		if !isValue || s.required || s.path == "outbox[].table" {
			continue
		}
		row := cellsOf(keys, s.path)
		if row == nil {
			t.Fatalf("%s has no row", s.path)
		}
		documented, loaded := row[1], defaultCell(t, now.Interface())
		mayBeBlank := now.IsZero() || strings.Contains(loaded, c.Name) // the text explains a derived name
		if documented == "" && mayBeBlank {
			documented = loaded
		}
		if documented != loaded {
			t.Errorf("%s has the default %s, but the page says %q", s.path, loaded, documented)
		}
	}
}

// cellsOf returns the cells that follow a key in its row, or nil if no row begins with the key.
func cellsOf(text, key string) []string {
	_, rest, found := strings.Cut(text, "\n| `"+key+"` | ")
	if !found {
		return nil
	}
	row, _, _ := strings.Cut(rest, " |\n")
	return strings.Split(row, " | ")
}

// mustField returns the field of a key; in a list, that of the first entry.
func mustField(t *testing.T, c Config, key string) reflect.Value {
	t.Helper()
	v := reflect.ValueOf(c)
	for name := range strings.SplitSeq(key, ".") {
		name, isList := strings.CutSuffix(name, "[]")
		fields := fieldsOf(v)
		i := slices.IndexFunc(fields, func(f field) bool { return f.key == name })
		if i < 0 {
			t.Fatalf("the configuration has no %s", key)
		}
		if v = fields[i].value; isList {
			v = v.Index(0)
		}
	}
	return v
}

func defaultCell(t *testing.T, value any) string {
	t.Helper()
	text, err := json.Marshal(value)
	if err != nil {
		t.Fatal(err)
	}
	if string(text) == "null" {
		return "empty"
	}
	return "`" + strings.Trim(strings.ReplaceAll(string(text), ",", ", "), `"`) + "`"
}

// reloadReference lists the keys that SIGHUP applies, as classOf decides.
func reloadReference() string {
	c := Default()
	c.Source.DSN = NewDSN("postgres://db/shop") // its class depends on the database that it names
	c.Source.PrimaryDSN = c.Source.DSN
	keys := map[reloadClass][]string{}
	var walk func(v reflect.Value, key string)
	walk = func(v reflect.Value, key string) {
		isLogin := newTable().at(key).reload == credential // such a mapping stands for all its keys
		if !isGroup(v.Type()) || isLogin {
			class := classOf(key, v, v)
			keys[class] = append(keys[class], "`"+key+"`")
			return
		}
		for _, f := range fieldsOf(v) {
			walk(f.value, join(key, f.key))
		}
	}
	walk(reflect.ValueOf(&c).Elem(), "")
	list := func(class reloadClass) string { return strings.Join(keys[class], ", ") }
	return fmt.Sprintf(`
## What SIGHUP applies

A mapping stands for all its keys. A key that is not listed here needs a restart.

| a [reload](running.md#reloads) applies them | keys |
| --- | --- |
| always | %s |
| unless an address changes too | %s |
| unless a key that needs a restart changes too, other than %s | %s |

The addresses are %s, and the host, port and database of a DSN.
`, list(tuning), list(credential), list(local), list(selection), list(address))
}

// schemaNode is the part of JSON Schema that the reference shows.
type schemaNode struct {
	Description, Pattern          string
	Type                          any
	Default, AdditionalProperties json.RawMessage
	Enum                          []any
	AnyOf                         []schemaNode
	Items                         *schemaNode
	Properties                    map[string]schemaNode
}

func (n schemaNode) reference(t *testing.T) string {
	const head = "\n| key | values | default | meaning |\n| --- | --- | --- | --- |\n"
	top, sections := "\n## Top level\n"+head, ""
	n.walk("", func(s spec, key schemaNode) {
		switch {
		case strings.Contains(s.path, ".*."):
			parent, name, _ := strings.Cut(s.path, ".*.")
			if !strings.Contains(newTable().at(parent).doc, name) {
				t.Errorf("the text of %s does not explain its key %s", parent, name)
			}
		case strings.Contains(s.path, "."):
			sections += key.row(t, s)
		case key.Properties != nil || key.Items != nil && key.Items.Properties != nil:
			sections += "\n## `" + s.path + "`\n\n" + strings.ReplaceAll(s.doc, ". ", ".\n") + "\n" + head
		default:
			top += key.row(t, s)
		}
	})
	return top + sections
}

// walk visits the keys below n in file order. The field table supplies what the schema cannot express: that order,
// and the bounds of sizes and durations.
func (n schemaNode) walk(path string, visit func(spec, schemaNode)) {
	left := maps.Clone(n.Properties)
	enter := func(s spec, key string) {
		if child, ok := left[key]; ok {
			delete(left, key)
			visit(s, child)
			child.walk(s.path, visit)
		}
	}
	for _, s := range specs() {
		if key := s.path[strings.LastIndex(s.path, ".")+1:]; join(path, key) == s.path {
			enter(s, key)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(left)) {
		enter(spec{path: join(path, key)}, key)
	}
	if n.Items != nil {
		n.Items.walk(path+"[]", visit)
	}
	if entry := (schemaNode{}); json.Unmarshal(n.AdditionalProperties, &entry) == nil { // otherwise absent or false
		entry.walk(path+".*", visit)
	}
}

func (n schemaNode) row(t *testing.T, s spec) string {
	values, standard := n.values(), ""
	if s.min != "" {
		values += ", " + s.min + " to " + s.max
	}
	if s.required {
		standard = "required"
	} else if n.Default != nil {
		standard = defaultCell(t, n.Default)
	}
	meaning := strings.NewReplacer("|", `\|`, "<", `\<`, "*", `\*`, "$", `\$`).Replace(s.doc)
	return fmt.Sprintf("| `%s` | %s | %s | %s |\n", s.path, values, strings.ReplaceAll(standard, "|", `\|`), meaning)
}

func (n schemaNode) values() string {
	switch {
	case len(n.AnyOf) > 1 && strings.Contains(n.AnyOf[1].Pattern, "ms"):
		return "duration"
	case len(n.AnyOf) > 1 && strings.Contains(n.AnyOf[1].Pattern, "bB"):
		return "size"
	case n.Type == nil && n.AnyOf != nil:
		return n.AnyOf[0].values()
	case n.Items != nil:
		return "list of " + n.Items.values()
	case n.Enum != nil:
		var choices []string
		for _, choice := range n.Enum {
			if choice != nil {
				choices = append(choices, fmt.Sprintf("`%v`", cmp.Or(fmt.Sprint(choice), `""`)))
			}
		}
		return strings.Join(choices, ", ")
	}
	kind, _, _ := strings.Cut(strings.Trim(fmt.Sprint(n.Type), "[]"), " ") // the first of several types
	return strings.ReplaceAll(kind, "object", "mapping")
}
