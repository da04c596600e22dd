package config

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

var writeReference = flag.Bool("write-reference", false, "rewrite the keys in docs/reference/configuration.md")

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
		_, item, found := strings.Cut(keys, "\n- `"+s.path+"`")
		if !found {
			t.Fatalf("%s has no item", s.path)
		}
		documented, loaded := "", defaultCell(t, now.Interface())
		if m := documentedDefault.FindStringSubmatch(item); m != nil {
			documented = m[1]
		}
		mayBeBlank := now.IsZero() || strings.Contains(loaded, c.Name) // the text explains a derived name
		if documented == "" && mayBeBlank {
			documented = loaded
		}
		if documented != loaded {
			t.Errorf("%s has the default %s, but the page says %q", s.path, loaded, documented)
		}
	}
}

// documentedDefault matches the default that follows a key.
var documentedDefault = regexp.MustCompile("^ \\((`[^`]*`)\\)")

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
	for _, f := range fieldsOf(reflect.ValueOf(&c).Elem()) {
		for class, names := range reloadClasses(f.value, f.key) {
			keys[class] = append(keys[class], names...)
		}
	}
	list := func(class reloadClass) string { return strings.Join(keys[class], ", ") }
	return "\n## What SIGHUP applies\n\n" +
		"A mapping stands for all its keys. **A key that is not listed here needs a restart.**\n\n" +
		wrap("A [reload](../how-to/monitor.md) always applies "+list(tuning)+".", "") + "\n" +
		wrap("It applies these unless an address changes too: "+list(credential)+". The addresses are "+
			list(address)+", and the host, port and database of a DSN.", "") + "\n" +
		wrap("It applies these unless a key that needs a restart changes too: "+list(selection)+
			". For that rule, "+list(local)+" do not count.", "")
}

// reloadClasses sorts the keys at and below key by their class. A mapping whose keys share a class stands for them.
func reloadClasses(v reflect.Value, key string) map[reloadClass][]string {
	itself := []string{"`" + key + "`"}
	if isLogin := newTable().at(key).reload == credential; !isGroup(v.Type()) || isLogin {
		return map[reloadClass][]string{classOf(key, v, v): itself}
	}
	keys := map[reloadClass][]string{}
	for _, f := range fieldsOf(v) {
		for class, names := range reloadClasses(f.value, join(key, f.key)) {
			keys[class] = append(keys[class], names...)
		}
	}
	if len(keys) == 1 {
		for class := range keys {
			keys[class] = itself
		}
	}
	return keys
}

// wrap breaks a paragraph into lines of at most 120 characters. Each line after the first begins with indent.
func wrap(text, indent string) string {
	var lines string
	words := strings.Fields(text)
	line := words[0]
	for _, word := range words[1:] {
		if utf8.RuneCountInString(line+" "+word) > 120 {
			lines, line = lines+line+"\n", indent+word
		} else {
			line += " " + word
		}
	}
	return lines + line + "\n"
}

// schemaNode is the part of JSON Schema that the reference shows.
type schemaNode struct {
	Type                          any
	Default, AdditionalProperties json.RawMessage
	Enum                          []any
	AnyOf                         []schemaNode
	Items                         *schemaNode
	Properties                    map[string]schemaNode
}

func (n schemaNode) reference(t *testing.T) string {
	top, sections := "\n## Top level\n\n", ""
	n.walk("", func(s spec, key schemaNode) {
		switch {
		case strings.Contains(s.path, ".*."):
			parent, name, _ := strings.Cut(s.path, ".*.")
			if !strings.Contains(newTable().at(parent).doc, name) {
				t.Errorf("the text of %s does not explain its key %s", parent, name)
			}
		case strings.Contains(s.path, "."):
			sections += key.item(t, s)
		case key.Properties != nil || key.Items != nil && key.Items.Properties != nil:
			sections += "\n## `" + s.path + "`\n\n" + wrap(s.doc, "") + "\n"
		default:
			top += key.item(t, s)
		}
	})
	return top + sections
}

// walk visits the keys below n in file order. The field table supplies that order, which the schema cannot express.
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

// item describes a key. It leaves out bounds, because the error for a value beyond them names them.
func (n schemaNode) item(t *testing.T, s spec) string {
	text := "- `" + s.path + "`"
	switch {
	case s.required:
		text += " (required)"
	case n.Default != nil:
		text += " (" + defaultCell(t, n.Default) + ")"
	case n.value().Items != nil:
		text += " (list)"
	}
	meaning := ": " + strings.NewReplacer("<", `\<`, "*", `\*`, "$", `\$`).Replace(s.doc)
	words, choices := notInChoice.Split(s.doc, -1), n.choices()
	for _, choice := range choices {
		meaning = strings.ReplaceAll(meaning, " "+choice+": ", " `"+choice+"`: ")
	}
	text += meaning
	if slices.ContainsFunc(choices, func(choice string) bool { return !slices.Contains(words, choice) }) {
		text += " Values: `" + strings.Join(choices, "`, `") + "`."
	}
	return wrap(text, "  ")
}

// notInChoice matches what separates a choice from the text around it.
var notInChoice = regexp.MustCompile(`[^\w-]+`)

// value returns the node of the key's usual form. The others are a variable, or another spelling.
func (n schemaNode) value() schemaNode {
	if n.Type == nil && n.AnyOf != nil {
		return n.AnyOf[0].value()
	}
	return n
}

// choices returns the values that the key, or each item of its list, may have. It returns nil if there is no such set.
func (n schemaNode) choices() (choices []string) {
	if n = n.value(); n.Items != nil {
		return n.Items.choices()
	}
	for _, choice := range n.Enum {
		if choice != nil && choice != "" {
			choices = append(choices, fmt.Sprint(choice))
		}
	}
	return choices
}
