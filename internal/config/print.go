package config

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/quoting"
)

// Print writes the configuration as YAML in the order of the file, defaults
// included and secrets masked. Apart from those, the text decodes to c again.
func (c Config) Print(w io.Writer) error {
	p := printer{table: newTable()}
	p.group(reflect.ValueOf(c), "", "")
	if _, err := w.Write(p.out.Bytes()); err != nil {
		return fmt.Errorf("print configuration: %w", err)
	}
	return nil
}

// printer writes the few YAML shapes that a Config needs. Unlike a generic encoder, it omits unset keys and keeps
// lists on one line.
type printer struct {
	table table
	out   bytes.Buffer
}

func (p *printer) group(v reflect.Value, path, indent string) {
	for _, f := range fieldsOf(v) {
		at := join(path, f.key)
		if p.table.at(at).omitEmpty && f.value.IsZero() {
			continue
		}
		p.entry(f.key, f.value, at, indent)
	}
}

// entry writes one key with its value.
func (p *printer) entry(key string, v reflect.Value, path, indent string) {
	fmt.Fprintf(&p.out, "%s%s:", indent, key)
	switch {
	case isGroup(v.Type()):
		p.out.WriteByte('\n')
		p.group(v, path, indent+"  ")
	case isGroupList(v.Type()) && v.Len() > 0:
		p.out.WriteByte('\n')
		for i := range v.Len() {
			start := p.out.Len()
			p.group(v.Index(i), fmt.Sprintf("%s[%d]", path, i), indent+"    ")
			// The entry's first line carries the dash of the list.
			copy(p.out.Bytes()[start+len(indent):], "  - ")
		}
	case v.Kind() == reflect.Map && v.Len() > 0:
		p.out.WriteByte('\n')
		p.dictionary(v, indent+"  ")
	case v.Kind() == reflect.Map:
		p.out.WriteString(" {}\n")
	case v.Kind() == reflect.Slice:
		list := make([]string, v.Len())
		for i := range list {
			list[i] = v.Index(i).String()
			if i > 0 && v.Type() == reflect.TypeFor[Command]() {
				list[i] = masked
			}
		}
		p.out.WriteString(" " + yamlList(list) + "\n")
	case v.Kind() == reflect.String:
		p.out.WriteString(" " + quoting.YAML(v.String()) + "\n")
	case v.Type() == reflect.TypeFor[Secret](), v.Type() == reflect.TypeFor[DSN]():
		p.out.WriteString(" " + quoting.YAML(fmt.Sprint(v.Interface())) + "\n")
	default: // numbers, booleans, sizes and durations are plain in YAML
		fmt.Fprintf(&p.out, " %v\n", v.Interface())
	}
}

// dictionary writes the entries of a mapping with arbitrary keys, sorted.
func (p *printer) dictionary(v reflect.Value, indent string) {
	byName := func(a, b reflect.Value) int { return cmp.Compare(a.String(), b.String()) }
	for _, k := range slices.SortedFunc(v.Seq(), byName) {
		key := quoting.YAMLKey(k.String())
		switch element := v.MapIndex(k).Interface().(type) {
		case Unchanged:
			fmt.Fprintf(&p.out, "%s%s: {ignore: %s}\n", indent, key, yamlList(element.Ignore))
		case Columns:
			fmt.Fprintf(&p.out, "%s%s: %s\n", indent, key, element.flow())
		case Override:
			fmt.Fprintf(&p.out, "%s%s:\n", indent, key)
			for _, f := range fieldsOf(v.MapIndex(k)) {
				if !f.value.IsZero() {
					p.entry(f.key, f.value, "", indent+"  ")
				}
			}
		default:
			p.entry(key, v.MapIndex(k), "", indent)
		}
	}
}

func yamlList(list []string) string {
	quoted := make([]string, len(list))
	for i, s := range list {
		quoted[i] = quoting.YAML(s)
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}
