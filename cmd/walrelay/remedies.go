package main

import (
	"encoding/json"
	"errors"
	"io"
	"strings"

	"github.com/walrelay/walrelay/internal/advise"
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

// errorLines formats an error for a person. Each step of a remedy gets a line of its own, and SQL keeps its semicolon.
func errorLines(err error) string {
	const label = "  to resolve: "
	rest, steps := advise.Split(err)
	var b strings.Builder
	// A wrapper has no other way to show its own words than around those of its causes.
	for _, cause := range causes(err) {
		if before, after, quoted := strings.Cut(rest, cause.Error()); quoted {
			b.WriteString(before + errorLines(cause))
			rest = after
		}
	}
	b.WriteString(rest)
	if len(steps) > 0 {
		b.WriteString("\n" + label + strings.Join(steps, ";\n"+strings.Repeat(" ", len(label))))
	}
	return b.String()
}

// causes returns the errors that err wraps directly.
func causes(err error) []error {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		return joined.Unwrap()
	}
	if cause := errors.Unwrap(err); cause != nil {
		return []error{cause}
	}
	return nil
}

// gentlerThanReplace precedes the warnings that advise --replace. They name that command because it works for every
// table, but it leaves the consumers' copies incomplete until the read ends.
const gentlerThanReplace = "for a table with a key, `walrelay verify -c FILE --repair --table T` sends only the rows " +
	"that differ; see docs/runbook.md#walrelaytopicsstale"

func advisesReplace(p problem.Problem) bool { return p.RowsDiffer }
