package config

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// decoder walks the YAML syntax tree alongside the structs. It is hand-written because the available decoders stop
// at an unknown key or a wrong type. Also, only the tree has the line, the original text and the set of keys
// present, which precise messages need.
type decoder struct {
	table    table
	problems *Problems
	env      func(string) (string, bool)
	readFile func(string) ([]byte, error)
	// seen holds the line and text of every key in the file, for validation to quote. The default of
	// kafka.tls.enabled also depends on it.
	seen map[string]location

	warnings []Problem
}

// location is the line of a value in the file and its original text (empty for lists and mappings).
type location struct {
	line int
	text string
}

func newDecoder(env func(string) (string, bool), readFile func(string) ([]byte, error)) *decoder {
	return &decoder{
		table: newTable(), problems: &Problems{}, env: env, readFile: readFile,
		seen: make(map[string]location),
	}
}

// at returns the location of path in the file.
func (d *decoder) at(path string) location { return d.seen[path] }

// parse builds the syntax tree. ok is false if the file cannot be decoded. A syntax error is the only kind of
// problem that hides others.
func (d *decoder) parse(data []byte) (root *yaml.Node, ok bool) {
	defer func() {
		// The parser is third-party code. A crash dump could expose text from the file.
		if recover() != nil {
			root, ok = nil, false
			d.problems.add(Problem{
				Reason: "the file cannot be parsed as YAML",
				Remedy: "look for unbalanced quotes, brackets and indentation",
			})
		}
	}()
	data = DecodeText(data)
	if err := CheckYAML(data); err != nil {
		d.problems.add(Problem{Reason: err.Error(), Remedy: "check its path, or cover similar tables with patterns"})
		return nil, false
	}
	if line := InvalidLine(data); line > 0 {
		d.problems.add(Problem{Line: line, Reason: "the file is not UTF-8 text", Remedy: "save it as UTF-8"})
		return nil, false
	}
	docs := yaml.NewDecoder(bytes.NewReader(data))
	for {
		var doc yaml.Node
		switch err := docs.Decode(&doc); {
		case errors.Is(err, io.EOF):
			return root, root == nil || d.resolveAliases(root) // in an empty file, all required keys are missing
		case err != nil:
			d.problems.add(syntaxProblem(err, data))
			return nil, false
		case isNull(doc.Content[0]): // such as after a final ---
		case root != nil:
			d.problems.add(Problem{
				Line: doc.Line, Reason: "the file has more than one YAML document",
				Remedy: "use one file per connector and remove the --- lines",
			})
			return nil, false
		default:
			root = doc.Content[0]
			restoreBareTags(root, data)
		}
	}
}

// decode reads the tree over c, which holds the defaults.
func (d *decoder) decode(root *yaml.Node, c *Config) {
	if root == nil {
		return
	}
	d.value(root, "", reflect.ValueOf(c).Elem())
	c.fitDefaults(func(path string) bool { return d.at(path).line > 0 })
	for _, f := range fieldsOf(reflect.ValueOf(&c.Batch).Elem()) {
		if _, set := d.seen[join("batch", f.key)]; set && f.key != "max-delay" {
			c.BatchSet = true
		}
	}
	// A TLS setting implies TLS, unless enabled is set explicitly.
	tls := &c.Kafka.TLS
	if _, set := d.seen["kafka.tls.enabled"]; !set && *tls != (TLS{}) {
		tls.Enabled = true
	}
}

// value decodes n into v according to v's type. On failure it reports a problem and leaves v unchanged.
func (d *decoder) value(n *yaml.Node, path string, v reflect.Value) {
	if !d.plainNode(n, path, v.Type()) {
		return
	}
	switch {
	case v.Type() == reflect.TypeFor[Mask]():
		d.mask(n, path, v)
	case v.Type() == reflect.TypeFor[Where]():
		d.where(n, path, v)
	case path == "kafka.brokers":
		d.brokers(n, path, v)
	case isGroup(v.Type()):
		d.group(n, path, v)
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.String:
		d.strings(n, path, v)
	case v.Kind() == reflect.Slice:
		d.groups(n, path, v)
	case v.Kind() == reflect.Map:
		d.dictionary(n, path, v)
	default:
		d.scalar(n, path, v)
	}
}

// plainNode rejects custom tags, and anchors that no alias uses. They almost always come from missing quotes: YAML
// reads !public.audit as a tag.
func (d *decoder) plainNode(n *yaml.Node, path string, t reflect.Type) bool {
	var what string
	switch {
	case n.Anchor != "":
		what = "a value that begins with & is a YAML anchor"
	case hasCustomTag(n):
		what = "a value that begins with ! is a YAML tag"
	default:
		return true
	}
	d.add(n, path, t, what, "write the value in quotes")
	return false
}

// group decodes a mapping into a struct.
func (d *decoder) group(n *yaml.Node, path string, v reflect.Value) {
	entries, ok := d.entries(n, path, v.Type())
	if !ok {
		return
	}
	fields := fieldsOf(v)
	for _, e := range entries {
		i := slices.IndexFunc(fields, func(f field) bool { return f.key == e.key })
		retired, isRetired := retiredKey(e.path)
		switch {
		case i >= 0:
			d.value(e.node, e.path, fields[i].value)
		case isRetired:
			d.retired(e.node, e.path, retired)
		case path != "" || !strings.HasPrefix(e.key, "x-"): // these hold anchors, as in a Compose file
			d.reportUnknown(e, path, v)
		}
	}
}

// entry is one key of a mapping with its value.
type entry struct {
	key  string
	path string // of the value
	line int
	node *yaml.Node
}

// entries returns the entries of a mapping and reports duplicate keys. Null counts as empty, because YAML reads a
// mapping whose lines are all commented out as null.
func (d *decoder) entries(n *yaml.Node, path string, t reflect.Type) ([]entry, bool) {
	if isNull(n) {
		return nil, true
	}
	if n.Kind != yaml.MappingNode {
		d.add(n, path, t, "must be a mapping", "write keys and values: "+d.exampleKeys(path))
		return nil, false
	}
	list, first := make([]entry, 0, len(n.Content)/2), make(map[string]int, len(n.Content)/2)
	for i := 0; i+1 < len(n.Content); i += 2 {
		k, node := n.Content[i], n.Content[i+1]
		if k.Kind != yaml.ScalarNode || k.Tag == "!!merge" {
			d.problems.add(Problem{
				Path: path, Line: k.Line, Reason: "has a key that is not a plain string",
				Remedy: "write KEY: VALUE; a merge (<<) needs mappings, and complex keys (?) are not supported",
			})
			continue
		}
		if hasCustomTag(k) {
			d.problems.add(Problem{
				Path: path, Line: k.Line, Reason: "a key that begins with ! is a YAML tag", Remedy: "remove the !",
			})
			continue
		}
		key := k.Value
		if at, dup := first[key]; dup {
			d.problems.add(Problem{
				Path: join(path, key), Line: k.Line,
				Reason: fmt.Sprintf("duplicate key, first defined in line %d", at), Remedy: "keep one of the two",
			})
			continue
		}
		first[key] = k.Line
		e := entry{key: key, path: join(path, key), line: k.Line, node: node}
		d.seen[e.path] = location{line: k.Line, text: scalarText(node)}
		list = append(list, e)
	}
	return list, true
}

// reportUnknown reports an unknown key in the mapping at path. It shows the value only if neither the suggested key
// nor any sibling key holds a secret.
func (d *decoder) reportUnknown(e entry, path string, v reflect.Value) {
	if d.problems.isFull() {
		return
	}
	p := Problem{Path: e.path, Line: e.line, Reason: "unknown key"}
	var siblings []string
	secretNear := false
	for _, f := range fieldsOf(v) {
		siblings = append(siblings, f.key)
		secretNear = secretNear || !isGroup(f.value.Type()) && holdsSecret(f.value.Type())
	}
	if remedy := d.keyFormRemedy(e.key, path); remedy != "" {
		p.Remedy = remedy
		d.problems.suppress(p.Path)
	} else if right, ok := closest(e.key, siblings); ok {
		p.Remedy = "did you mean " + right + "?"
		d.problems.suppress(join(path, right))
		if !secretNear && !holdsSecret(fieldsOf(v)[slices.Index(siblings, right)].value.Type()) {
			p.Value = scalarText(e.node)
		}
	} else if home, ok := d.findPath(e.key); ok && path == "" {
		p.Remedy = "it belongs at " + home
		d.problems.suppress(home)
	} else {
		p.Remedy = "valid keys: " + strings.Join(siblings, ", ")
	}
	d.problems.add(p)
}

// keyFormRemedy returns the remedy for an unknown key whose form explains it, or "".
func (d *decoder) keyFormRemedy(key, path string) string {
	outer, inner, dotted := strings.Cut(key, ".")
	_, known := d.table.byPath[specPath(join(path, key))]
	switch {
	case strings.ContainsAny(key, "\u00a0\u200b\uFEFF"):
		return "it has a no-break space or an invisible character; type the line again"
	case dotted && known:
		return fmt.Sprintf("keys are nested, not joined with dots: write %s: {%s: …}", outer, inner)
	case dotted && slices.Contains([]string{"connector", "database", "schema", "table", "column"}, outer):
		return "it looks like an option of Debezium; walrelay migrate debezium translates those"
	}
	return ""
}

// findPath returns the path of the mandatory or only key with this name. An unknown top-level key is usually a
// nested key that lost its indentation.
func (d *decoder) findPath(key string) (string, bool) {
	var found []string
	for _, p := range d.table.order {
		if p == key || strings.HasSuffix(p, "."+key) {
			if d.table.byPath[p].required {
				return p, true
			}
			found = append(found, p)
		}
	}
	if len(found) != 1 {
		return "", false
	}
	return found[0], true
}

// exampleKeys returns example contents for the mapping at path.
func (d *decoder) exampleKeys(path string) string {
	if keys := d.table.keys(specPath(path)); len(keys) > 0 {
		return strings.Join(keys, ", ")
	}
	return "name: value"
}

// strings decodes a list of strings.
func (d *decoder) strings(n *yaml.Node, path string, v reflect.Value) {
	items, ok := d.items(n, path, v.Type())
	if !ok {
		return
	}
	list := reflect.MakeSlice(v.Type(), 0, len(items))
	for i, item := range items {
		var s string
		p := fmt.Sprintf("%s[%d]", path, i)
		if d.plainNode(item, p, v.Type()) && d.scalar(item, p, reflect.ValueOf(&s).Elem()) {
			list = reflect.Append(list, reflect.ValueOf(s).Convert(v.Type().Elem()))
		}
	}
	v.Set(list)
}

// brokers decodes a list of addresses, in which commas also separate elements. So one variable can hold them all.
func (d *decoder) brokers(n *yaml.Node, path string, v reflect.Value) {
	if n.Kind == yaml.ScalarNode && !isNull(n) {
		n = &yaml.Node{Kind: yaml.SequenceNode, Line: n.Line, Content: []*yaml.Node{n}}
	}
	d.strings(n, path, v)
	var list []string
	var places []location
	for i, element := range v.Interface().([]string) {
		addresses := strings.Split(element, ",")
		if strings.Contains(element, "@") {
			addresses = []string{element} // to be refused whole, because the comma may be in a password
		}
		for _, address := range addresses {
			list = append(list, strings.TrimSpace(address))
			places = append(places, d.at(fmt.Sprintf("%s[%d]", path, i)))
		}
	}
	for i, place := range places {
		d.seen[fmt.Sprintf("%s[%d]", path, i)] = place
	}
	v.Set(reflect.ValueOf(list))
}

// groups decodes a list of mappings, each over its defaults.
func (d *decoder) groups(n *yaml.Node, path string, v reflect.Value) {
	items, ok := d.items(n, path, v.Type())
	if !ok {
		return
	}
	list := reflect.MakeSlice(v.Type(), len(items), len(items))
	defaults := d.table.defaultOf(path+"[]", v.Type().Elem())
	for i, item := range items {
		list.Index(i).Set(defaults)
		d.value(item, fmt.Sprintf("%s[%d]", path, i), list.Index(i))
	}
	v.Set(list)
}

// maxItems limits a list. An element may decode to a large struct.
const maxItems = 100_000

// items returns the elements of a sequence and records their locations. Null counts as empty, as for mappings.
func (d *decoder) items(n *yaml.Node, path string, t reflect.Type) ([]*yaml.Node, bool) {
	if isNull(n) {
		return nil, true
	}
	if n.Kind != yaml.SequenceNode {
		d.add(n, path, t, "must be a list", "write [a, b], or one - line per element")
		return nil, false
	}
	if len(n.Content) > maxItems {
		d.add(n, path, t, fmt.Sprintf("has more than %d elements", maxItems), "cover similar names with patterns")
		return nil, false
	}
	for i, item := range n.Content {
		d.seen[fmt.Sprintf("%s[%d]", path, i)] = location{line: item.Line, text: scalarText(item)}
	}
	return n.Content, true
}

// dictionary decodes a mapping with arbitrary keys.
func (d *decoder) dictionary(n *yaml.Node, path string, v reflect.Value) {
	entries, ok := d.entries(n, path, v.Type())
	if !ok {
		return
	}
	m := reflect.MakeMapWithSize(v.Type(), len(entries))
	for _, e := range entries {
		elem := reflect.New(v.Type().Elem()).Elem()
		d.value(e.node, e.path, elem)
		m.SetMapIndex(reflect.ValueOf(e.key), elem)
	}
	if len(entries) > 0 {
		v.Set(m)
	}
}

// add reports a problem with n, quoting the value unless it may be secret.
func (d *decoder) add(n *yaml.Node, path string, t reflect.Type, reason, remedy string) {
	p := Problem{Path: path, Line: n.Line, Value: scalarText(n), Reason: reason, Remedy: remedy}
	if p.Value != "" && holdsSecret(t) {
		p.Value = masked
	}
	d.problems.add(p)
}
