package main

import (
	"errors"
	"strings"

	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/problem"
)

// formatError formats an error for a person. head and width are as for advise.Format.
func formatError(err error, local advise.Local, head string, width int) (text string) {
	for _, m := range messages(err) {
		// Such a text has a layout of its own, as the next steps of init do. Wrapping would break its commands.
		if m.Steps == nil && m.Impact == "" && strings.Contains(m.Text, "\n") {
			text += head + m.Text + "\n"
			continue
		}
		text += advise.Format(local.Message(m.WithHint(connect.HintOf(err))), head, width)
	}
	return text
}

// messages returns a message for each remedy in err, such as those of joined refusals.
func messages(err error) (list []problem.Message) {
	rest := advise.Message(err)
	// A wrapper has no other way to show its own words than around those of its causes.
	for _, cause := range causes(err) {
		inner := messages(cause)
		if before, after, quoted := strings.Cut(rest.Text, cause.Error()); quoted && inner[0].Steps != nil {
			inner[0].Text = before + inner[0].Text
			list, rest.Text = append(list, inner...), strings.TrimLeft(after, ";\n ")
		}
	}
	if list == nil || rest.Text != "" || rest.Steps != nil {
		list = append(list, rest)
	}
	return list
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
