package main

import (
	"encoding/json"
	"io"
	"regexp"
	"slices"

	"github.com/walrelay/walrelay/checkpoint/advise"
)

// remedyField matches a field of a log line that holds a remedy. No value can imitate it, because JSON escapes quotes.
var remedyField = regexp.MustCompile(`(,"(?:hint|command)":)("(?:[^"\\]|\\.)*")`)

// hintWriter completes the commands in the remedies of log lines, which it gets as JSON. Other fields may be the user's.
type hintWriter struct {
	to    io.Writer
	local advise.Local
}

// Write implements io.Writer.
func (w hintWriter) Write(p []byte) (int, error) {
	line := remedyField.ReplaceAllFunc(p, func(field []byte) []byte {
		parts := remedyField.FindSubmatch(field)
		var remedy string
		if json.Unmarshal(parts[2], &remedy) != nil || w.local.Complete(remedy) == remedy {
			return field
		}
		completed, _ := json.Marshal(w.local.Complete(remedy)) // a string always encodes
		return slices.Concat(parts[1], completed)
	})
	if _, err := w.to.Write(line); err != nil {
		return 0, err
	}
	return len(p), nil
}
