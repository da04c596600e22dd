package check

import (
	"cmp"
	"regexp"
	"strings"
)

// statement is one statement of a migration, without comments and without the keyword CONCURRENTLY.
type statement struct {
	line int
	verb string // the first token, in upper case
	sql  string
	// enumValues lists the enum values that the script has added and committed before.
	enumValues []string
}

// token matches a line comment, a psql command, a string, a quoted name, the start of a dollar quote, a word, or one
// character.
var token = regexp.MustCompile(`(?s)^(?:(?:--|\\)[^\r\n]*|[eE]'(?:[^'\\]|\\.|'')*'|'[^']*'|"[^"]*"|` +
	`\$(?:[\pL_][\pL\w]*)?\$|[\pL_][\pL\w$]*|.)`)

// These comments begin the parts of a goose, dbmate or sql-migrate file that apply and undo the migration.
var (
	upMarker   = regexp.MustCompile(`(?i)^--\s*(\+goose\s+|migrate:|\+migrate\s+)up` + markerOptions)
	downMarker = regexp.MustCompile(`(?i)^--\s*(\+goose\s+|migrate:|\+migrate\s+)down` + markerOptions)
)

const markerOptions = `(\s+(notransaction|transaction:\w+))*\s*$`

// strayDown is the verb of a Down marker in a file without an Up marker. Whether the rest runs depends on the tool.
const strayDown = "a Down marker without an Up marker"

// djangoCode is what sqlmigrate prints in place of a RunPython operation, which may do anything.
var djangoCode = regexp.MustCompile(`^--\W*(THIS|MIGRATION\W+NOW\W+PERFORMS)\W+OPERATION\W.*CANNOT\W+BE\W+WRITTEN`)

// handling is what a trial does with a statement.
type handling int

const (
	untried  handling = iota // it is unknown, or no rollback undoes it, and it may change the schema
	harmless                 // it is left out, and cannot change the schema
	executed
)

var (
	harmlessCommand = regexp.MustCompile(`^\\(echo|qecho|warn|timing|pset|set|unset|restrict|unrestrict)(\s[^\\]*)?$`)
	// harmlessPart matches the calls, and other words before a parenthesis, that cannot change the schema.
	harmlessPart = regexp.MustCompile(`(?i)(^|[^\w."])(pg_catalog\.)?(setval|nextval|pg_get_serial_sequence|` +
		`count|max|min|coalesce|greatest|now|pg_sleep|pg_advisory\w*|select|from|in|exists|and|or|not|where|as)\s*\(`)
	callOrInto = regexp.MustCompile(`(?i)[\pL\w"$]\s*\(|\binto\b`)
	setsConfig = regexp.MustCompile(`(?i)^select\s+(pg_catalog\.)?set_config\s*\([^()]*\)$`)
	writesRows = regexp.MustCompile(`(?i)[()]\s*(insert\s+into|update|delete\s+from|merge\s+into)\s`)
)

func (s statement) handling() handling {
	switch s.verb {
	case "CREATE", "ALTER", "DROP", "GRANT", "REVOKE", "REASSIGN", "COMMENT", "TRUNCATE", "DO", "SET", "RESET",
		"INSERT", "UPDATE", "DELETE", "MERGE":
		return executed
	case "BEGIN", "START", "COMMIT", "END", "SAVEPOINT", "RELEASE", "VACUUM", "ANALYZE", "REINDEX", "CLUSTER",
		"REFRESH", "LOCK", "CHECKPOINT", "SHOW", "NOTIFY":
		if s.swallows() {
			return untried
		}
		return harmless
	case "SELECT", "WITH":
		if setsConfig.MatchString(s.sql) || s.verb == "WITH" && writesRows.MatchString(s.sql) {
			return executed
		}
		if createsHypertable.MatchString(s.sql) {
			return executed
		}
		// A function may do anything, and no rollback undoes setval.
		rest := s.sql
		for harmlessPart.MatchString(rest) {
			rest = harmlessPart.ReplaceAllString(rest, "$1,(")
		}
		if !callOrInto.MatchString(rest) && !s.swallows() {
			return harmless
		}
	}
	if harmlessCommand.MatchString(s.sql) {
		return harmless
	}
	return untried
}

// createsHypertable matches TimescaleDB's DDL in the form of a query, if it calls no other function. It fails on a
// published table.
var createsHypertable = regexp.MustCompile(`(?i)^SELECT\s+(\*\s+FROM\s+)?(\w+\.)?create_hypertable\s*` +
	`\(([^()]|\bby_(range|hash)\s*\([^()]*\))*\)\s*;?$`)

var schemaChange = regexp.MustCompile(`(?i)\s(alter|create|drop|truncate)\s`)

// swallows reports whether a missing semicolon has joined a change of the schema to s.
func (s statement) swallows() bool { return schemaChange.MatchString(s.sql) }

func nextToken(text string) string {
	if strings.HasPrefix(text, "/*") {
		for i, depth := 0, 0; i+2 <= len(text); i++ {
			switch text[i : i+2] {
			case "/*":
				depth, i = depth+1, i+1
			case "*/":
				if depth, i = depth-1, i+1; depth == 0 {
					return text[:i+1]
				}
			}
		}
	}
	t := token.FindString(text)
	if len(t) > 1 && t[0] == '$' {
		if end := strings.Index(text[len(t):], t); end >= 0 {
			return text[:end+2*len(t)]
		}
	}
	return t
}

// split splits a script into statements. A mistake here cannot cause a commit: the server rejects a prepared statement
// that contains several.
func split(script string) (all []statement) {
	var (
		s         statement
		sql       strings.Builder
		previous  string
		depth     int // of parentheses, CASE and BEGIN ATOMIC
		hasUp     bool
		firstDown int  // line
		down      bool // in the part that undoes the migration
	)
	flush := func() {
		if s.sql = strings.TrimSpace(sql.String()); s.verb != "" {
			all = append(all, s)
		}
		s, depth = statement{}, 0
		sql.Reset()
	}
	for line := 1; script != ""; {
		t := nextToken(script)
		switch word := strings.ToUpper(t); {
		case upMarker.MatchString(t):
			flush()
			hasUp, down = true, false
		case downMarker.MatchString(t):
			flush()
			firstDown, down = cmp.Or(firstDown, line), true
		case down, t == "\uFEFF": // files that were concatenated have several byte order marks
		case djangoCode.MatchString(t):
			all = append(all, statement{line: line, verb: "an operation in Python"})
		case strings.TrimSpace(t) == "":
			sql.WriteString(t)
		case strings.HasPrefix(t, "--"), strings.HasPrefix(t, "/*"), word == "CONCURRENTLY":
			sql.WriteByte(' ')
		case t[0] == '\\':
			all = append(all, statement{line: line, verb: strings.Fields(t)[0], sql: t})
		case t == ";" && depth <= 0:
			flush()
		default:
			if s.verb == "" {
				s.line, s.verb = line, word
			}
			if word == "(" || word == "CASE" || word == "ATOMIC" && previous == "BEGIN" {
				depth++
			} else if word == ")" || word == "END" {
				depth--
			}
			sql.WriteString(t)
			previous = word
		}
		script, line = script[len(t):], line+strings.Count(t, "\n")
	}
	flush()
	if down && !hasUp {
		all = append(all, statement{line: firstDown, verb: strayDown})
	}
	return all
}
