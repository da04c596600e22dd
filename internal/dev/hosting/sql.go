package hosting

import (
	"regexp"
	"strings"
)

// AdminAttributes are those of the role that a managed service gives its customer. It also owns the database.
const AdminAttributes = "LOGIN CREATEROLE CREATEDB REPLICATION BYPASSRLS"

// sqlToken matches a comment, a string, a quoted name, the start of a dollar-quoted string, or a statement's end.
var sqlToken = regexp.MustCompile(`(?s)--[^\n]*|\bE'(?:[^'\\]|\\.|'')*'|'[^']*'|"[^"]*"|\$(?:[a-zA-Z_]\w*)?\$|;`)

// Statements splits a script as psql does, so that each statement can commit by itself.
func Statements(script string) (statements []string) {
	start := 0
	for at := 0; ; {
		span := sqlToken.FindStringIndex(script[at:])
		if span == nil {
			break
		}
		token := script[at+span[0] : at+span[1]]
		at += span[1]
		switch token[0] {
		case '$':
			_, rest, _ := strings.Cut(script[at:], token)
			at = len(script) - len(rest)
		case ';':
			statements, start = append(statements, script[start:at]), at
		}
	}
	if rest := strings.TrimSpace(script[start:]); rest != "" {
		statements = append(statements, rest)
	}
	return statements
}
