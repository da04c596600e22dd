package naming

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
)

// Pattern is the match of a route: a regular expression over the whole of schema.table.
type Pattern struct{ re *regexp.Regexp }

// CompilePattern compiles a Pattern.
func CompilePattern(match string) (Pattern, error) {
	if _, err := regexp.Compile(match); err != nil { // alone, so that a)(b cannot close the group below
		return Pattern{}, err
	}
	re, err := regexp.Compile(`^(?s:` + match + `)$`)
	return Pattern{re}, err
}

// Match returns the whole name and the text of each group, or nil if the table does not match.
func (p Pattern) Match(schema, table string) []string {
	return p.re.FindStringSubmatch(schema + "." + table)
}

// Template parses a template over the given fields and the pattern's groups, which are written $1, $2 and so on. In
// the result, a group is a field named after its number.
func (p Pattern) Template(source string, fields ...string) (Template, error) {
	parsed, err := ParseFixedTemplate(source, fields...)
	if err != nil {
		return nil, err
	}
	var t Template
	for _, part := range parsed {
		if part.Field != "" {
			t = append(t, part)
			continue
		}
		from := 0
		for _, at := range regexp.MustCompile(`\$\d*`).FindAllStringIndex(part.Literal, -1) {
			group := part.Literal[at[0]:at[1]]
			n, err := strconv.Atoi(group[1:])
			if len(group) == 1 {
				return nil, errors.New("$ must be followed by the number of a group")
			} else if err != nil || n > p.re.NumSubexp() {
				return nil, fmt.Errorf("match has no group %s", group)
			}
			t = append(t, Part{Literal: part.Literal[from:at[0]]}, Part{Field: strconv.Itoa(n)})
			from = at[1]
		}
		t = append(t, Part{Literal: part.Literal[from:]})
	}
	return t, nil
}
