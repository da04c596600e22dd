package main

import (
	"cmp"
	"io"
	"os"

	"golang.org/x/term"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/base/wording"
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
	if text, ok := w.(textWriter); ok {
		return text.to
	}
	return w
}

// lineWidth returns the width to which text for w is wrapped, or 0 if w is no terminal.
func lineWidth(w io.Writer) int {
	if f, ok := unescaped(w).(*os.File); ok {
		if width, _, err := term.GetSize(int(f.Fd())); err == nil {
			return min(cmp.Or(width, wording.LineWidth), wording.LineWidth) // a container's terminal may have no size
		}
	}
	return 0
}

// isTerminal reports whether w is a terminal.
func isTerminal(w io.Writer) bool { return lineWidth(w) > 0 }
