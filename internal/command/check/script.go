package check

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/base/wording"
)

const sqlUsage = `-- Run it in the source database with psql -v ON_ERROR_STOP=1, ` +
	`as a superuser or a managed service's administrator.
-- Do not use one transaction (psql -1), which would keep every lock. If it stops, print it again to get what is left.
`

// layout is the way in which a script's statements are put on lines.
type layout struct{ wrapped bool }

// layout wraps the script of a set-up, which a person reviews. The script for later tables has each statement on one
// line, because a deploy job may run it line by line after every migration.
func (r Report) layout() layout {
	return layout{slices.ContainsFunc(r, func(f Finding) bool { return f.Status == Problem && f.purpose != "" })}
}

// statement formats one of walrelay's own statements.
func (l layout) statement(sql string) string {
	if l.wrapped {
		return wording.WrapSQL(sql) + ";\n"
	}
	return wording.OneLine(sql) + ";\n"
}

// fix formats Finding.Fix. It wraps only DO blocks, because another statement may contain a user's row filter.
func (l layout) fix(sql string) string {
	if l.wrapped && strings.HasPrefix(sql, "DO $") {
		return l.statement(sql)
	}
	return sql + ";\n"
}

// SQLScript returns the fixes for PostgreSQL: a summary, what is left to a person, the rights, the tables in the order
// of their locks, and last the functions that stay in the database.
func (r Report) SQLScript() string {
	var notes, rights, others, tables, ways, guards Report
	for _, f := range r {
		switch {
		case f.Area == areaKafka:
		case len(f.table.statements()) > 0:
			tables = append(tables, f)
		case !f.runs():
			notes = append(notes, f)
		case f.ID == idChosenWay: // with it, a running connector would race the script for the tables
			ways = append(ways, f)
		case f.purpose == purposeGuard: // if it refuses its schema, the rest is done
			guards = append(guards, f)
		case f.purpose != "":
			rights = append(rights, f)
		default:
			others = append(others, f)
		}
	}
	notes = slices.DeleteFunc(notes, func(f Finding) bool { // the statements for that table grant what it needs
		return f.ID == idOutboxUnreadable && slices.Contains(tables.subjects(), f.subject)
	})
	l := r.layout()
	unlocked, locking := tables.tablesScript(l)
	script := notes.script(sqlComment, l.fix)
	if locking != "" {
		script += publishCaution
	}
	script += r.membershipScript(l)
	var granted, optional string
	for _, f := range rights {
		if f.Status == Warning {
			optional += sqlComment("optional: "+f.Message) + l.fix(f.Fix)
		} else {
			granted += l.fix(f.Fix)
		}
	}
	granted += optional // last, or its comment would seem to cover the required rights
	if granted != "" {
		script += "\n-- The rights of walrelay's role. These statements block no table.\n" + granted
	}
	script += others.script(sqlComment, l.fix)
	if unlocked != "" {
		script += "\n" + unlocked
	}
	script += locking
	rule := "\n-- " + strings.Repeat("=", wording.LineWidth-len("-- ")) + "\n"
	for _, f := range ways {
		script += rule + sqlComment(f.Message) + f.Fix + ";\n"
	}
	for _, f := range guards {
		script += rule + sqlComment(f.Message) + l.guard(f.Fix)
	}
	return r.restartNotice() + scriptSummary(slices.Concat(rights, tables, others, ways, guards)) +
		cmp.Or(script, "-- Nothing to fix.\n")
}

func sqlComment(text string) string {
	return prefixLines("-- ", wording.Wrap(text, wording.LineWidth-len("-- ")))
}

// sqlLiteral quotes a statement. It omits the E of an escape string that has no escapes, for the reader's sake.
func sqlLiteral(statement string) string {
	literal := quoting.SQLString(statement)
	if strings.Contains(literal, `\`) {
		return literal
	}
	return strings.TrimPrefix(literal, "E")
}

// KafkaScript returns the fixes for Kafka.
func (r Report) KafkaScript() string {
	own := slices.DeleteFunc(slices.Clone(r), func(f Finding) bool { return f.Area != areaKafka })
	comment := func(text string) string { return prefixLines("# ", text) }
	command := func(fix string) string { return fix + " $KAFKA_ARGS\n" }
	return "# Kafka: review, then run with sh -e; for credentials, set KAFKA_ARGS='--command-config FILE'\n" +
		cmp.Or(own.script(comment, command), "# Nothing to fix.\n")
}

// script lists the fixes of problems, each once. Warnings, and problems without a fix, become comments.
func (r Report) script(comment, command func(string) string) string {
	var b strings.Builder
	seen := map[string]bool{}
	for _, group := range r.groups() {
		first := group[0]
		if first.Status == OK {
			continue
		}
		b.WriteString("\n" + comment(first.Status+": "+first.Message))
		if len(group) > 1 {
			b.WriteString(comment(fmt.Sprintf("the same for %s", list(group[1:].subjects()))))
		}
		for _, f := range group {
			text := ""
			if remedy := cmp.Or(f.Remedy, f.Fix); f.runs() {
				text = command(f.Fix)
			} else if remedy != "" {
				text = comment("by hand: " + remedy)
			}
			if !seen[text] {
				b.WriteString(text)
			}
			seen[text] = true
		}
		if first.Restart {
			b.WriteString(comment("This takes effect when PostgreSQL restarts."))
		}
	}
	return b.String()
}
