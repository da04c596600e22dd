package outbox

import (
	"fmt"

	"github.com/walrelay/walrelay/internal/base/naming"
	"github.com/walrelay/walrelay/replication"
)

// rowTemplate is a template bound to the columns of one Source, so that a row needs no lookup by name. See package
// template for the syntax. It is read-only once its Plan is compiled.
type rowTemplate struct {
	source string
	parts  []templatePart
}

// templatePart is literal text (column < 0), or a column's value piped through
// funcs.
type templatePart struct {
	literal string
	column  int
	part    valuePart // of the column's value
	name    string    // field name as written in the template
	funcs   []naming.Func
}

// valuePart is a part of a value.
type valuePart uint8

const (
	partWhole   valuePart = iota
	partName              // order.created of order.created.v2
	partVersion           // v2 of order.created.v2; empty without such a suffix
)

// of returns the part of text.
func (p valuePart) of(text []byte) []byte {
	if p == partWhole {
		return text
	}
	i := len(text)
	for i > 0 && text[i-1] >= '0' && text[i-1] <= '9' {
		i--
	}
	if i == len(text) || i < 3 || text[i-1] != 'v' || text[i-2] != '.' {
		i = len(text) + 2 // no suffix
	}
	if p == partName {
		return text[:i-2]
	}
	return text[min(i-1, len(text)):]
}

// templateScope maps the field names of a template to column indexes or constants, such as {prefix}.
type templateScope struct {
	columns map[string]int
	// parts holds the fields that are part of a column's value.
	parts     map[string]columnPart
	constants map[string]string
	// inTopic means that a constant is transliterated if Kafka would reject it, as in the topic of a table.
	inTopic bool
	// add, if not nil, adds a column for a path or a message's member. It returns -1 for any other name.
	add func(name string) (int, error)
	// describe lists the valid names, for errors.
	describe string
}

// columnPart is a part of a column's value.
type columnPart struct {
	column int
	part   valuePart
}

// compileRowTemplate parses source and resolves its fields in scope.
func compileRowTemplate(source string, scope templateScope) (*rowTemplate, error) {
	parsed, err := naming.ParseTemplate(source)
	if err != nil {
		return nil, fmt.Errorf("compile template %q: %w", source, err)
	}
	t := &rowTemplate{source: source, parts: make([]templatePart, len(parsed))}
	for i, p := range parsed {
		if t.parts[i], err = resolvePart(p, scope); err != nil {
			return nil, fmt.Errorf("compile template %q: %w", source, err)
		}
	}
	return t, nil
}

// compileTopic is compileRowTemplate for a topic.
func compileTopic(source string, scope templateScope) (*rowTemplate, error) {
	scope.inTopic = true
	return compileRowTemplate(source, scope)
}

// resolvePart binds a field to its column. A constant becomes literal text.
func resolvePart(p naming.Part, scope templateScope) (templatePart, error) {
	name := p.Field
	part := templatePart{literal: p.Literal, column: -1, name: name, funcs: p.Funcs}
	if name == "" {
		return part, nil
	}
	if i, ok := scope.columns[name]; ok {
		part.column = i
		return part, nil
	}
	if c, ok := scope.parts[name]; ok {
		part.column, part.part = c.column, c.part
		return part, nil
	}
	if c, ok := scope.constants[name]; ok {
		text := string(naming.ApplyFuncs([]byte(c), 0, part.funcs))
		if scope.inTopic {
			text = naming.TopicSegment(text)
		}
		return templatePart{literal: text, column: -1}, nil
	}
	if scope.add != nil {
		var err error
		if part.column, err = scope.add(name); err != nil || part.column >= 0 {
			return part, err
		}
	}
	return templatePart{}, fmt.Errorf("no field {%s}; available: %s", name, scope.describe)
}

// appendTo appends the template's text for row to dst. A NULL field produces no text. empty is the name of the
// first field that produced none, or "". Callers must reject such a topic, because it would mix unrelated events.
//
// It does not allocate if dst has capacity for the text plus a temporary copy of one field.
func (t *rowTemplate) appendTo(dst []byte, row replication.Tuple) (out []byte, empty string) {
	for i := range t.parts {
		p := &t.parts[i]
		if p.column < 0 {
			dst = append(dst, p.literal...)
			continue
		}
		start := len(dst)
		if v := &row[p.column]; v.Kind == replication.ValueText {
			dst = append(dst, p.part.of(v.Text)...)
		}
		if len(p.funcs) > 0 {
			dst = naming.ApplyFuncs(dst, start, p.funcs)
		}
		if len(dst) == start && empty == "" {
			empty = p.name
		}
	}
	return dst, empty
}
