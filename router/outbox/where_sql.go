package outbox

import (
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/router/format"
)

// Polling, cleaning and counting select events with SQL. This file writes conditions that accept the same rows as
// Plan.leftOut, and that no row can make fail.

// whereSQL returns the SQL condition for rows that are events, or "" if all are.
func (p *Plan) whereSQL() string {
	var all []string
	for i := range p.where {
		all = append(all, p.conditionSQL(&p.where[i]))
	}
	return strings.Join(all, " AND ")
}

// conditionSQL returns an expression that is never NULL.
func (p *Plan) conditionSQL(c *condition) string {
	text := p.textSQL(c.column)
	tests := func(text string) string {
		var all []string
		if c.include != nil {
			all = append(all, fmt.Sprintf("(%s ~ %s) IS TRUE", text, quoting.SQLString(regexText(c.include))))
		}
		if c.exclude != nil {
			all = append(all, fmt.Sprintf("(%s ~ %s) IS NOT TRUE", text, quoting.SQLString(regexText(c.exclude))))
		}
		return strings.Join(all, " AND ")
	}
	if !p.isDerived(c.column) {
		return tests(text)
	}
	return fmt.Sprintf("(SELECT (x = %s) IS TRUE OR %s FROM (SELECT %s AS x OFFSET 0) d)", unreadable, tests("x"), text)
}

// unreadable is the text of a path into something that is not JSON. Such a row counts as an event, so that it becomes
// a dead letter.
const unreadable = `E'\x01'`

// textSQL returns the expression for the text that column c has in the stream.
func (p *Plan) textSQL(c int) string {
	column := &p.source.columns[c]
	name := `"` + strings.ReplaceAll(column.name, `"`, `""`) + `"`
	switch {
	case column.step == stepMember:
		return p.memberSQL(column)
	case column.step != stepNone:
		return p.textSQL(column.from)
	case isText(format.Builtin(column.typeOID)):
		return name + `::pg_catalog.text COLLATE "C"`
	}
	// Unlike a cast to text, concat gives the text of the stream. It gives '' for NULL.
	return fmt.Sprintf(`CASE WHEN %[1]s IS NOT NULL THEN pg_catalog.concat(%[1]s) END COLLATE "C"`, name)
}

func (p *Plan) memberSQL(column *eventColumn) string {
	readable := quoting.SQLString(`^\s*(\{|\[\s*\])`)
	if n, ok := parseInteger([]byte(column.member)); ok && n >= 0 {
		readable = quoting.SQLString(`^\s*[[{]`)
	}
	readable = "x ~ " + readable
	text := p.textSQL(column.from)
	if document := &p.source.columns[column.from]; p.source.columns[document.from].typeOID != pgtype.JSONBOID {
		readable += " AND " + isJSONSQL
		// An escaped NUL is valid JSON, but the operators reject it anywhere in a document.
		text = fmt.Sprintf("pg_catalog.replace(%s, %s, %s)", text, quoting.SQLString(`\u0000`), quoting.SQLString(`\u0002`))
	}
	return fmt.Sprintf(`(SELECT CASE WHEN x IS NULL OR x = 'null' THEN NULL WHEN %s `+
		`THEN x::pg_catalog.json #>> ARRAY[%s] ELSE %s END FROM (SELECT %s AS x OFFSET 0) d) COLLATE "C"`,
		readable, quoting.SQLString(column.member), unreadable, text)
}

// isJSONSQL is true if the text x is an object or array that Go and the JSON operators accept. A cast would fail the
// whole query for one bad row, and IS JSON needs PostgreSQL 16. Its time does not depend on the depth of x.
//
// It replaces each string with \x01 and each other scalar with \x02. A regular expression then checks which tokens may
// follow each other. That leaves the nesting: on each level, a comma or a closing bracket must be of the same kind,
// array or object, as the token before it. The comma of an object is the one before a name, and becomes a semicolon.
var isJSONSQL = func() string {
	const (
		hex     = `[0-9a-fA-F]`
		unicode = `u(?!0000|[dD][89a-fA-F])` + hex + `{4}|u[dD][89abAB]` + hex + `{2}\\u[dD][c-fC-F]` + hex + `{2}`
		text    = `"(?:[^"\\\u0001-\u001f]|\\(?:["\\/bfnrt]|` + unicode + `))*"`
		scalar  = `-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?(?:[eE][+-]?[0-9]+)?|true|false|null`
		value   = `[\u0001\u0002]`
		item    = `(?:\[|\{\u0001:)*(?:` + value + `|\[\]|\{\})[]}]*`
		items   = `^` + item + `(?:,(?:\u0001:)?` + item + `)*$`

		maxDepth = 10_000 // of encoding/json
	)
	replace := func(in, regex, with string) string {
		return fmt.Sprintf("pg_catalog.regexp_replace(%s, %s, %s, 'g')", in, quoting.SQLString(regex), with)
	}
	tokens := replace(replace(replace("x", text, `E'\x01'`), scalar, `E'\x02'`), `[ \t\r\n]+`, "''")
	const nesting = `SELECT pg_catalog.sum(step) = 0 ` +
		`AND pg_catalog.bool_and(depth BETWEEN 1 AND %d AND (step = 1 OR (kind = prior) IS TRUE)) ` +
		`FROM (SELECT *, pg_catalog.lag(kind) OVER (PARTITION BY depth ORDER BY i) AS prior ` +
		`FROM (SELECT *, pg_catalog.sum(step) OVER (ORDER BY i) - least(step, 0) AS depth ` +
		`FROM (SELECT i, c IN ('[', ',', ']') AS kind, ` +
		`CASE WHEN c IN ('[', '{') THEN 1 WHEN c IN (']', '}') THEN -1 ELSE 0 END AS step ` +
		`FROM pg_catalog.unnest(pg_catalog.string_to_array(pg_catalog.translate(` +
		`pg_catalog.replace(s, E',\x01:', ';'), E'\x01\x02:', ''), NULL)) WITH ORDINALITY u(c, i)) a) b) c`
	return fmt.Sprintf(`x !~ %s AND (SELECT s ~ %s AND (`+nesting+`) FROM (SELECT %s AS s OFFSET 0) t)`,
		quoting.SQLString(value), quoting.SQLString(items), maxDepth, tokens)
}()
