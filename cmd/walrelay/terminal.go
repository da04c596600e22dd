package main

import (
	"io"
	"os"

	"github.com/walrelay/walrelay/internal/base/quoting"
)

// textWriter escapes control characters, which table names and the errors of servers may contain. Every command prints
// through one. Each write must consist of whole characters.
type textWriter struct{ to io.Writer }

func (w textWriter) Write(p []byte) (int, error) {
	if _, err := io.WriteString(w.to, quoting.TerminalLines(string(p))); err != nil {
		return 0, err
	}
	return len(p), nil
}

// unescaped returns the writer behind a textWriter. It is for colours and progress bars. The caller must escape names.
func unescaped(w io.Writer) io.Writer {
	if advice, ok := w.(adviceWriter); ok {
		w = advice.to
	}
	if text, ok := w.(textWriter); ok {
		return text.to
	}
	return w
}

// isTerminal reports whether w is a terminal.
func isTerminal(w io.Writer) bool {
	f, ok := unescaped(w).(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}
