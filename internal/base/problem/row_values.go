package problem

import (
	"regexp"
	"slices"
	"strings"
)

// This file removes the values of rows from messages, for an admin port that has no token.
//
// A message gets a value in two ways: walrelay puts it in double quotes or into a JSON object, or an error of
// PostgreSQL has it in any form. So a new message must quote a value.

// HiddenValue stands for a value.
const HiddenValue = "(hidden)"

// A message may be cut off before the end of a value.
const (
	quotes = `"(?:[^"\\]|\\.)*"?`
	object = `\{"(?:.*\}|.*)`
)

var (
	quoted    = regexp.MustCompile(`(?s)(\w+ )?(?:` + quotes + `|` + object + `)`)
	announced = regexp.MustCompile(`(?s)\b(event |values found: )` + quotes + `(?:, ` + quotes + `)*`)
	// nouns are the words after which quotes hold a name.
	nouns = strings.Fields("column connector constraint database drop field from member message messages " +
		"publication regex relation role schema slot table user using")

	serverError = regexp.MustCompile(`(?s)(.*?)( ?\(SQLSTATE (\w\w)\w{3}\))`)
	severity    = regexp.MustCompile(`(?s)^.*?\p{Lu}{4,}: `) // in the server's language
	// harmlessClasses are about the connection, the statement or the server. The others include invalid data, and what
	// triggers raise.
	harmlessClasses = strings.Fields("08 0A 25 26 28 3D 3F 40 42 53 54 55 57 58 XX")
)

// HideValues is for a message about a row. In addition to HideKnownValues, it hides all that is quoted and is no name.
func HideValues(text string) string {
	return quoted.ReplaceAllStringFunc(HideKnownValues(text), func(match string) string {
		word := quoted.FindStringSubmatch(match)[1]
		if slices.Contains(nouns, strings.TrimSpace(word)) {
			return match
		}
		return word + HiddenValue
	})
}

// HideKnownValues is for any message. It hides what is announced as an event's id or as values, and leaves only the
// SQLSTATE of those errors of PostgreSQL that may have a value.
func HideKnownValues(text string) string {
	text = announced.ReplaceAllString(text, "${1}"+HiddenValue)
	return serverError.ReplaceAllStringFunc(text, func(match string) string {
		parts := serverError.FindStringSubmatch(match)
		before, state, class := parts[1], parts[2], parts[3]
		if slices.Contains(harmlessClasses, class) {
			return match
		}
		return severity.FindString(before) + HiddenValue + state
	})
}
