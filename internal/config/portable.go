package config

import (
	"fmt"
	"io/fs"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/walrelay/walrelay/internal/base/quoting"
)

// TemporarySlotPrefix begins the slot names of walrelay dev, and no default name.
const TemporarySlotPrefix = "walrelaydev_"

// portableSalt replaces the secret of each hmac-sha256 mask.
const portableSalt = "the public salt of walrelay dev"

// isPortable reports whether walrelay dev takes the key at path. The keys of an entry, as in topics.overrides.*.topic,
// have no spec.
func (t table) isPortable(path string) bool {
	if outer, key, inEntry := strings.Cut(path, ".*."); inEntry {
		return t.at(outer).portable && key != "replication-factor"
	}
	return t.at(path).portable
}

// Portable rewrites a file for the servers of walrelay dev. It keeps only portable keys, and then adds the values in
// set, by paths such as source.dsn or outbox.0.snapshot. It returns the new file, which has no references, and its
// configuration. It opens no file, and looks up only the variables of the keys that it keeps. Its errors are those of
// Parse, with the lines of data.
func Portable(data []byte, env func(string) (string, bool), set map[string]string) ([]byte, Config, error) {
	d := newDecoder(env, func(string) ([]byte, error) { return nil, fs.ErrPermission })
	root, ok := d.parse(data)
	if !ok {
		return nil, Config{}, d.problems
	}
	if root == nil {
		root = &yaml.Node{Kind: yaml.MappingNode}
	}
	root = d.portable(root, "", reflect.TypeFor[Config]())
	if err := d.problems.err(); err != nil {
		return nil, Config{}, err
	}
	for _, path := range slices.Sorted(maps.Keys(set)) {
		n := root
		for key := range strings.SplitSeq(path, ".") {
			n = ensureChild(n, key)
		}
		n.SetString(quoting.NoReferences(set[path]))
	}
	c := Default()
	d.decode(root, &c)
	c.FillNames()
	c.validate(d.problems, d.at)
	if err := d.problems.err(); err != nil {
		return nil, Config{}, err
	}
	text, err := yaml.Marshal(root)
	if err != nil {
		return nil, Config{}, fmt.Errorf("encode the configuration: %w", err)
	}
	return text, c, nil
}

// portable returns the portable part of n, a value of type t. It copies, because aliases share nodes. It leaves out
// comments, which may contain anything.
func (d *decoder) portable(n *yaml.Node, path string, t reflect.Type) *yaml.Node {
	out := &yaml.Node{Kind: n.Kind, Style: n.Style, Tag: n.Tag, Anchor: n.Anchor, Line: n.Line}
	element := t
	if t.Kind() == reflect.Slice || t.Kind() == reflect.Map {
		element = t.Elem()
	}
	switch n.Kind {
	case yaml.SequenceNode:
		for _, item := range n.Content {
			out.Content = append(out.Content, d.portable(item, path+"[]", element))
		}
	case yaml.MappingNode:
		for pair := range slices.Chunk(n.Content, 2) {
			if value := d.portableEntry(pair[0].Value, pair[1], path, t, element); value != nil {
				key := *pair[0]
				key.HeadComment, key.LineComment, key.FootComment = "", "", ""
				out.Content = append(out.Content, &key, value)
			}
		}
	default:
		text, failed := interpolate(n.Value, d.env, d.readFile, unescaped)
		for _, f := range failed {
			if strings.HasPrefix(f.ref, "${file:") {
				f.reason, f.remedy = "walrelay dev reads no files of production", "write the value itself, or ${VAR}"
			}
			d.problems.add(Problem{Path: path, Line: n.Line, Value: f.ref, Reason: f.reason, Remedy: f.remedy})
		}
		out.Value = quoting.NoReferences(text)
	}
	return out
}

// portableEntry returns the portable value of one key in a mapping of type t, or nil to leave the key out.
func (d *decoder) portableEntry(key string, n *yaml.Node, path string, t, element reflect.Type) *yaml.Node {
	switch {
	case t == reflect.TypeFor[Mask]() && key == MaskHMAC:
		return &yaml.Node{Kind: yaml.ScalarNode, Value: portableSalt}
	case strings.HasSuffix(path, ".config") && key == "min.insync.replicas":
		return nil // there is one broker
	case path == "" && strings.HasPrefix(key, "x-"):
		return nil
	case !isGroup(t):
		return d.portable(n, path+".*", element)
	}
	fields := fieldsOf(reflect.Zero(t))
	i := slices.IndexFunc(fields, func(f field) bool { return f.key == key })
	if i < 0 {
		return n // decoding refuses the unknown key
	}
	if !d.table.isPortable(join(path, key)) {
		return nil
	}
	return d.portable(n, join(path, key), fields[i].value.Type())
}

// ensureChild returns an element of a list, or the value of a key, which it adds if needed.
func ensureChild(n *yaml.Node, key string) *yaml.Node {
	if index, err := strconv.Atoi(key); err == nil {
		return n.Content[index]
	}
	if isNull(n) {
		*n = yaml.Node{Kind: yaml.MappingNode}
	}
	for i := 0; i+1 < len(n.Content); i += 2 {
		if n.Content[i].Value == key {
			return n.Content[i+1]
		}
	}
	value := &yaml.Node{Kind: yaml.MappingNode}
	n.Content = append(n.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: key, Line: 1}, value)
	return value
}
