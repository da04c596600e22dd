package main

import (
	"encoding/json"
	"io"
	"strings"
	"unicode"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
)

// filePlaceholder stands for the configuration file in the commands that messages advise. The packages do not know the
// file, and the checkpoint stores some messages for other hosts.
const filePlaceholder = " -c FILE"

// adviceWriter puts the configuration file into advised commands. A write must not end inside the placeholder.
type adviceWriter struct {
	to   io.Writer
	file string
}

func (w adviceWriter) Write(p []byte) (int, error) {
	if _, err := io.WriteString(w.to, strings.ReplaceAll(string(p), filePlaceholder, w.flag())); err != nil {
		return 0, err
	}
	return len(p), nil
}

func (w adviceWriter) flag() string { return " -c " + quoting.Shell(w.file) }

// logFlag returns what replaces the placeholder in the quoted strings of a log on stderr.
func logFlag(stderr io.Writer) string {
	w, ok := stderr.(adviceWriter)
	if !ok {
		return filePlaceholder
	}
	quoted, _ := json.Marshal(w.flag()) // a string always encodes
	return string(quoted[1 : len(quoted)-1])
}

// errorLines formats an error for a person. Each remedy of a refusal gets a line of its own.
func errorLines(err error) string {
	const label = "  to resolve: "
	var lines []string
	for line := range strings.SplitSeq(err.Error(), "\n") {
		what, remedy, found := strings.Cut(line, "; to resolve: ")
		lines = append(lines, what)
		if found {
			lines = append(lines, label+strings.Join(clauses(remedy), "\n"+strings.Repeat(" ", len(label))))
		}
	}
	return strings.Join(lines, "\n")
}

// clauses splits text after each semicolon that is outside of quotes and parentheses. SQL needs the semicolons.
func clauses(text string) (list []string) {
	var quote, previous rune
	start, depth := 0, 0
	for i, r := range text {
		switch {
		case quote != 0:
			if r == quote {
				quote = 0
			}
		case previous == '\\':
		case r == '"', r == '\'' && !unicode.IsLower(previous): // not the apostrophe of "table's"
			quote = r
		case r == '(':
			depth++
		case r == ')':
			depth--
		case r == ' ' && previous == ';' && depth == 0:
			list, start = append(list, text[start:i]), i+1
		}
		previous = r
	}
	return append(list, text[start:])
}

// gentlerThanReplace precedes the warnings that advise --replace. They name that command because it works for every
// table, but it leaves the consumers' copies incomplete until the read ends.
const gentlerThanReplace = "for a table with a key, `walrelay verify -c FILE --repair --table T` sends only the rows " +
	"that differ; see docs/runbook.md#walrelaytopicsstale"

func advisesReplace(p problem.Problem) bool {
	return p.Code == problem.Stale && strings.Contains(p.Text, "--replace")
}
