// Package glob matches names against patterns. '*' matches zero or more characters, '?' matches exactly one, and '\'
// escapes the next character.
//
// An entry of the configuration names its tables as schema.table, or by a pattern of that form. Every package finds a
// table's entries with the functions of entry.go, so that routing, reading and marking agree.
package glob
