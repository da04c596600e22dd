// Package quoting keeps text inert in the languages that walrelay writes: SQL, shell, YAML, table patterns and
// terminal output. Whoever can create a table chooses its name, and operators paste what walrelay prints. It also
// unquotes JSON.
package quoting

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// isControl reports whether a terminal would act on r, or would not show it. All languages escape the same characters,
// so Terminal does not change what the other functions return.
func isControl(r rune) bool { return !unicode.IsGraphic(r) }

// escapeControls replaces each control character with the result of escape. It keeps bytes that are not UTF-8.
func escapeControls(s string, escape func(r rune) string) string {
	var b strings.Builder
	for {
		i := strings.IndexFunc(s, isControl)
		if i < 0 {
			return b.String() + s
		}
		r, size := utf8.DecodeRuneInString(s[i:])
		b.WriteString(s[:i] + escape(r))
		s = s[i+size:]
	}
}

// SQLName quotes a possibly qualified name for a SQL statement. The result is not valid input for regclass or for a
// replication command if the name has control characters.
func SQLName(parts ...string) string {
	quoted := make([]string, len(parts))
	for i, part := range parts {
		quoted[i] = `"` + strings.ReplaceAll(part, `"`, `""`) + `"`
		if strings.ContainsFunc(part, isControl) {
			quoted[i] = "U&" + escapeControls(strings.ReplaceAll(quoted[i], `\`, `\\`),
				func(r rune) string { return fmt.Sprintf(`\+%06X`, r) })
		}
	}
	return strings.Join(quoted, ".")
}

// SQLString quotes s as an escape string, which does not depend on standard_conforming_strings. It keeps control
// characters: a database in SQL_ASCII rejects some of their escapes. What Terminal makes of them has the same meaning.
func SQLString(s string) string {
	s = strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(s)
	return "E'" + s + "'"
}

var shellWord = regexp.MustCompile(`^[\w./,:@+-][\w./,:@+=-]*$`)

// Shell returns s as one word of a command line, with quotes if it needs them.
func Shell(s string) string {
	switch {
	case shellWord.MatchString(s):
		return s
	case !strings.ContainsFunc(s, isControl):
		return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
	}
	// There is no ' inside, so the word is inert even in a shell that lacks $'…'.
	s = strings.NewReplacer(`\`, `\\`, `'`, `\047`).Replace(s)
	return "$'" + escapeControls(s, func(r rune) (octal string) {
		for _, c := range []byte(string(r)) {
			octal += fmt.Sprintf(`\%03o`, c)
		}
		return octal
	}) + "'"
}

var (
	yamlPlain = regexp.MustCompile(`^[A-Za-z_/][A-Za-z0-9_./-]*(:[A-Za-z0-9_./-]+)*$`)
	yamlWord  = regexp.MustCompile(`(?i)^(true|false|null|yes|no|on|off|y|n)$`)
)

// YAML returns s as a value of the configuration file, with quotes if it needs them.
func YAML(s string) string { return YAMLKey(NoReferences(s)) }

// YAMLKey returns s as a key of the configuration file. References are not resolved in keys.
func YAMLKey(s string) string {
	if yamlPlain.MatchString(s) && !yamlWord.MatchString(s) {
		return s
	}
	return strconv.Quote(s) // YAML has all of Go's escapes
}

// NoReferences escapes each ${, which the configuration would replace with a variable or a file. It is for values that
// a YAML encoder quotes.
func NoReferences(s string) string { return strings.ReplaceAll(s, "${", "$${") }

// Glob returns the pattern that matches only name. It still needs the quoting of YAML or the shell.
func Glob(name string) string { return globEscapes.Replace(name) }

var globEscapes = strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `!`, `\!`)

// Exclusion returns the element of source.tables that excludes schema.table, as YAML.
func Exclusion(table string) string { return YAML("!" + Glob(table)) }

// Terminal replaces what a terminal could interpret or would not show. It uses JSON's syntax, so compact JSON keeps
// its meaning.
func Terminal(s string) string { return terminal(s, "") }

// TerminalLines is like Terminal, but keeps line breaks and tabs.
func TerminalLines(s string) string { return terminal(s, "\n\t") }

func terminal(s, keep string) string {
	var b strings.Builder
	for _, r := range s {
		if !isControl(r) || strings.ContainsRune(keep, r) {
			b.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&b, `\u%04x`, unit)
		}
	}
	return b.String()
}

// SQLBody puts the code of a function in dollar quotes, with a tag that the code cannot end.
func SQLBody(code string) string {
	tag := "$$"
	for i := 0; strings.Contains(code+"$", tag); i++ {
		tag = fmt.Sprintf("$f%d$", i)
	}
	return tag + code + tag
}

// SQLDo returns the statement that runs a block of PL/pgSQL, whatever names and strings it contains.
func SQLDo(block string) string { return "DO " + SQLBody(" "+block+" ") }

// ScalarText returns the text of a valid JSON scalar, or nil for null.
func ScalarText(v []byte) []byte {
	switch {
	case v[0] == 'n':
		return nil
	case v[0] != '"':
		return v
	case bytes.IndexByte(v, '\\') < 0:
		return v[1 : len(v)-1]
	}
	var text string
	_ = json.Unmarshal(v, &text) // v is valid
	return []byte(text)
}

// AppendPartitionValue appends a JSON scalar to the bytes whose hash chooses a record's partition. index is the place
// of its column in partition-by. The result must never change, or keys would move to other partitions.
func AppendPartitionValue(hashed []byte, index int, value []byte) []byte {
	if index > 0 {
		hashed = append(hashed, 0) // text has no zero bytes
	}
	return append(hashed, ScalarText(value)...)
}
