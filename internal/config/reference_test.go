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

func TestTheReferenceIsCurrent(t *testing.T) {
	const page = "../../docs/reference/configuration.md"
	const mark = "<!-- \"make reference\" generates the rest of this page. -->\n"
	var root schemaNode
	if err := json.Unmarshal(Schema(), &root); err != nil {
		t.Fatal(err)
	}
	got := mustRead(t, page)
	intro, _, _ := strings.Cut(got, mark)
	want := intro + mark + defaultsReference() + root.reference() + reloadReference()
	if *writeReference {
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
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

func defaultsReference() string {
	text := "\n| key | set | value | effect |\n| --- | --- | --- | --- |\n"
	for _, d := range laterDefaults() {
		value, _ := json.Marshal(d.value)
		text += fmt.Sprintf("| `%s` | %d | `%s` | %s |\n", d.path, d.since, strings.Trim(string(value), `"`), d.effect)
	}
	return text
}

// reloadReference lists the keys that SIGHUP applies, as classOf decides.
func reloadReference() string {
	c := Default()
	c.Source.DSN = NewDSN("postgres://db/shop") // its class depends on the database that it names
	c.Source.PrimaryDSN = c.Source.DSN
	keys := map[reloadClass][]string{}
	var walk func(v reflect.Value, key string)
	walk = func(v reflect.Value, key string) {
		if !isGroup(v.Type()) {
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

A key that is not listed here needs a restart.

| a [reload](../operations.md#reload-the-configuration) applies them | keys |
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

func (n schemaNode) reference() string {
	const head = "\n| key | values | default | meaning |\n| --- | --- | --- | --- |\n"
	top, sections := "\n## Top level\n"+head, ""
	n.walk("", func(s spec, key schemaNode) {
		switch {
		case strings.Contains(s.path, "."):
			sections += key.row(s)
		case key.Properties != nil || key.Items != nil && key.Items.Properties != nil:
			sections += "\n## `" + s.path + "`\n" + head + key.row(s)
		default:
			top += key.row(s)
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

func (n schemaNode) row(s spec) string {
	values, standard := n.values(), ""
	if s.min != "" {
		values += ", " + s.min + " to " + s.max
	}
	if s.required {
		standard = "required"
	} else if n.Default != nil {
		standard = "`" + strings.Trim(strings.Join(strings.Fields(string(n.Default)), " "), `"`) + "`"
	}
	parent, _, _ := strings.Cut(s.path, ".*")
	meaning := strings.NewReplacer("|", `\|`, "<", `\<`, "*", `\*`, "$", `\$`).
		Replace(cmp.Or(n.Description, "See `"+parent+"`."))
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
