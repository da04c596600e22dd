package config

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/quoting"
)

// Columns lists the included, masked and excluded columns of a table.
type Columns struct {
	Include []string        `yaml:"include"` // nil: all
	Exclude []string        `yaml:"exclude"`
	Mask    map[string]Mask `yaml:"mask"` // by column
	// Gone lists those of these columns that the table does not have.
	Gone []string `yaml:"gone"`
}

// Mask defines what replaces a column's values. In the file it is a keyword or a single-key mapping: sha256, null,
// {hmac-sha256: SALT}, {truncate: LENGTH}, {fixed: TEXT}.
type Mask struct {
	Kind   string // one of the Mask constants
	Salt   Secret // for hmac-sha256
	Length int    // for truncate, in characters
	Text   string // for fixed
}

// The kinds of masks.
const (
	MaskSHA256   = "sha256"
	MaskHMAC     = "hmac-sha256"
	MaskTruncate = "truncate"
	MaskFixed    = "fixed"
	MaskNull     = "null"
)

// maxTruncate is the maximum length of a varchar.
const maxTruncate = 10485760

const maskRemedy = `write sha256, null, {hmac-sha256: "${file:/path}"}, {truncate: 8} or {fixed: "-"}`

// mask decodes a Mask. Problems never quote the value, because it may be a salt.
func (d *decoder) mask(n *yaml.Node, path string, v reflect.Value) {
	var m Mask
	bad := func(reason string) {
		d.problems.add(Problem{Path: path, Line: n.Line, Reason: reason, Remedy: maskRemedy})
	}
	switch {
	case isNull(n) && n.Value == "":
		bad("the key has no value")
		return
	case isNull(n):
		m.Kind = MaskNull
	case n.Kind == yaml.ScalarNode:
		if !d.scalar(n, path, reflect.ValueOf(&m.Kind).Elem()) {
			return
		}
		if m.Kind = strings.ToLower(m.Kind); m.Kind != MaskSHA256 && m.Kind != MaskNull {
			bad(unknownMask(m.Kind))
			return
		}
	case n.Kind == yaml.MappingNode && len(n.Content) == 2:
		entries, ok := d.entries(n, path, v.Type())
		if !ok || len(entries) == 0 || !d.maskEntry(entries[0], path, &m, bad) {
			return
		}
	default:
		bad("is not a mask")
		return
	}
	v.Set(reflect.ValueOf(m))
}

// maskEntry decodes the mapping of a mask.
func (d *decoder) maskEntry(e entry, path string, m *Mask, bad func(reason string)) bool {
	m.Kind = e.key
	into := map[string]any{MaskHMAC: &m.Salt, MaskTruncate: &m.Length, MaskFixed: &m.Text}[e.key]
	if into == nil {
		bad(unknownMask(e.key))
		return false
	}
	at, v := join(path, e.key), reflect.ValueOf(into).Elem()
	return d.plainNode(e.node, at, v.Type()) && d.scalar(e.node, at, v)
}

// unknownMask explains why word is not a valid mask. It quotes word only if it is a known keyword.
func unknownMask(word string) string {
	switch right, ok := closest(word, []string{MaskSHA256, MaskHMAC, MaskTruncate, MaskFixed, MaskNull}); {
	case ok && right == word && (word == MaskSHA256 || word == MaskNull):
		return word + " takes no value"
	case ok && right == word:
		return word + " needs a value"
	case ok:
		return "is not a mask; did you mean " + right + "?"
	}
	return "is not a mask"
}

// flow returns m in YAML flow style, with the salt masked.
func (m Mask) flow() string {
	switch m.Kind {
	case MaskHMAC:
		return fmt.Sprintf("{%s: %s}", m.Kind, quoting.YAML(m.Salt.String()))
	case MaskTruncate:
		return fmt.Sprintf("{%s: %d}", m.Kind, m.Length)
	case MaskFixed:
		return fmt.Sprintf("{%s: %s}", m.Kind, quoting.YAML(m.Text))
	}
	return m.Kind
}

// flow returns c in YAML flow style, with secrets masked.
func (c Columns) flow() string {
	var parts []string
	if c.Include != nil {
		parts = append(parts, "include: "+yamlList(c.Include))
	}
	if len(c.Exclude) > 0 {
		parts = append(parts, "exclude: "+yamlList(c.Exclude))
	}
	if len(c.Mask) > 0 {
		var masks []string
		for _, column := range slices.Sorted(maps.Keys(c.Mask)) {
			masks = append(masks, quoting.YAMLKey(column)+": "+c.Mask[column].flow())
		}
		parts = append(parts, "mask: {"+strings.Join(masks, ", ")+"}")
	}
	if len(c.Gone) > 0 {
		parts = append(parts, "gone: "+yamlList(c.Gone))
	}
	return "{" + strings.Join(parts, ", ") + "}"
}

// maskSchema describes a Mask.
func maskSchema() map[string]any {
	length := orReference(map[string]any{"type": "integer", "minimum": 1, "maximum": maxTruncate})
	return orReference(
		map[string]any{"enum": []any{MaskSHA256, MaskNull, nil}},
		mappingSchema("object", map[string]any{MaskHMAC: textSchema()}),
		mappingSchema("object", map[string]any{MaskTruncate: length}),
		mappingSchema("object", map[string]any{MaskFixed: textSchema()}),
	)
}

// columns validates an entry of source.columns.
func (v *validator) columns(c Config, path, table string) {
	v.tableEntry(path, table)
	v.columnsOf(path, c.Source.Columns[table], c.Source.Keys[table])
	switch {
	case glob.IsPattern(table): // it may match other tables too
	case v.outboxes.Any(table):
		v.report(path, "", "is an outbox table; masks and exclusions do not apply to events",
			"keep sensitive data out of the topic, key, headers and payload")
	case v.isUnknown(c, table):
		v.report(path, "", "is not captured; if the name is misspelled, the intended table is not protected",
			"correct the name, also after a rename, or add the table to source.tables; "+
				"to stop sending it, add "+quoting.Exclusion(table)+" there; without this entry, its columns can be sent")
	}
}

// isUnknown reports whether source.tables neither selects nor excludes a table that has an entry. An excluded table
// keeps its entries: they still protect its copies, and apply when it is selected again.
func (v *validator) isUnknown(c Config, table string) bool {
	schema, name, _ := strings.Cut(table, ".")
	s := Source{SignalTable: c.Source.SignalTable, Tables: v.tables.For(table)}
	return !s.Capture(schema, name) && !s.Tables.Excludes(schema, name) && !v.reportedWithin("source.tables")
}

// tableEntry checks a key of a mapping by table, which is a name or a pattern.
func (v *validator) tableEntry(path, entry string) {
	if strings.HasPrefix(entry, "!") {
		v.report(path, entry, "cannot exclude tables here", "write schema.table with * and ?")
	} else if !glob.IsPattern(entry) {
		v.tableName(path, entry)
	} else {
		v.reportGlob(path, entry, checkGlob(entry, true))
	}
}

func (v *validator) columnsOf(path string, c Columns, key []string) {
	v.distinct(path+".exclude", c.Exclude, "column")
	v.distinct(path+".gone", c.Gone, "column")
	if c.Include != nil {
		v.included(path, c, key)
	} else if len(c.Exclude) == 0 && len(c.Mask) == 0 {
		v.report(path, "", "names no column", "write for example {exclude: [password_hash], mask: {email: sha256}}")
	}
	for i, column := range c.Exclude {
		v.keyColumn(fmt.Sprintf("%s.exclude[%d]", path, i), column, "exclude", key)
	}
	for i, column := range c.Gone {
		if _, masked := c.Mask[column]; !masked && !slices.Contains(slices.Concat(c.Include, c.Exclude), column) {
			v.report(fmt.Sprintf("%s.gone[%d]", path, i), column, "is neither excluded nor masked",
				"add it to exclude or mask: dropped columns stay hidden in older rows")
		}
	}
	for _, column := range slices.Sorted(maps.Keys(c.Mask)) {
		m, at := c.Mask[column], join(path+".mask", column)
		switch {
		case column == "":
			v.report(at, `""`, "names no column", "write the column's name")
		case slices.Contains(c.Exclude, column):
			v.report(at, m.Kind, "is excluded as well", "keep one of the two")
		case m.Kind == MaskHMAC && m.Salt.IsZero():
			v.report(join(at, m.Kind), "", "the salt is empty, so anyone could compute the same hashes",
				`write a secret, such as "${file:/run/salt}"`)
		case m.Kind == MaskTruncate && (m.Length < 1 || m.Length > maxTruncate):
			v.report(join(at, m.Kind), fmt.Sprint(m.Length), "is not a valid length",
				fmt.Sprintf("write a value from 1 to %d, or {fixed: \"\"}", maxTruncate))
		case m.Kind != MaskSHA256 && m.Kind != MaskHMAC:
			v.keyColumn(at, column, m.Kind, key)
		}
	}
}

// included validates an include list.
func (v *validator) included(path string, c Columns, key []string) {
	v.distinct(path+".include", c.Include, "column")
	if len(c.Include) == 0 {
		v.report(path+".include", "", "names no column", "list the columns to send, or remove the key to send all")
		return
	}
	for i, column := range c.Exclude {
		if slices.Contains(c.Include, column) {
			v.report(fmt.Sprintf("%s.exclude[%d]", path, i), column, "is included as well", "keep one of the two")
		}
	}
	for _, column := range slices.Sorted(maps.Keys(c.Mask)) {
		if !glob.AnyColumn(c.Include, column) && !glob.IsPattern(column) {
			v.report(join(path+".mask", column), c.Mask[column].Kind, "is not included, so it is not sent at all",
				"add it to include, or remove the mask")
		}
	}
	for _, column := range key {
		if !glob.AnyColumn(c.Include, column) {
			v.report(path+".include", column, "lacks a column of source.keys", "add it, or choose another key")
		}
	}
}

// Hides reports whether a column is masked, excluded, or not included.
func (c Columns) Hides(column string) bool {
	return glob.AnyColumn(slices.AppendSeq(slices.Clone(c.Exclude), maps.Keys(c.Mask)), column) ||
		c.Include != nil && !glob.AnyColumn(c.Include, column)
}

// keyColumn rejects a mask or exclusion that could make distinct keys equal. Keys that are not in source.keys are
// checked later, against the catalog.
func (v *validator) keyColumn(path, column, how string, key []string) {
	if slices.ContainsFunc(key, func(name string) bool { return glob.CoversColumn(column, name) }) {
		v.report(path, how,
			"is a column of source.keys: different rows would share a key and overwrite or delete each "+
				"other in the topic",
			"use sha256 or hmac-sha256, which keep distinct values distinct, or choose another key")
	}
}
