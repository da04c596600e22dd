package check

import (
	"context"
	"regexp"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/replication"
)

// PostgreSQL allows no use of a new enum value until ALTER TYPE … ADD VALUE has committed, and a trial never commits.

const codeUnsafeEnumValue = "55P04"

var addsEnumValue = regexp.MustCompile(`(?i)\bADD\s+VALUE\s+(?:IF\s+NOT\s+EXISTS\s+)?'((?:[^']|'')*)'`)

// noteEnumValues fills in statement.enumValues.
func noteEnumValues(all []statement) {
	var added, committed []string
	for i, s := range all {
		if slices.Contains([]string{"COMMIT", "END", "BEGIN", "START"}, s.verb) { // BEGIN follows an autocommit
			committed = added
		}
		all[i].enumValues = committed
		for _, match := range addsEnumValue.FindAllStringSubmatch(s.sql, -1) {
			added = append(added, match[1])
		}
	}
}

// execWithEnumValues is exec. If a statement needs a value that the real migration has committed, it tries NULL in that
// place, which has the same effect on tables and keys.
func (t *trial) execWithEnumValues(ctx context.Context, s statement) error {
	if s.enumValues == nil {
		return t.exec(ctx, s)
	}
	const undo = "ROLLBACK TO walrelay_enum"
	if _, err := t.conn.Exec(ctx, "SAVEPOINT walrelay_enum"); err != nil {
		return err
	}
	err := t.exec(ctx, s)
	isCause := func(value string) bool { return strings.Contains(err.Error(), value) }
	if !replication.HasCode(err, codeUnsafeEnumValue) || !slices.ContainsFunc(s.enumValues, isCause) {
		return err
	}
	if _, err := t.conn.Exec(ctx, undo); err != nil {
		return err
	}
	for _, value := range s.enumValues {
		s.sql = strings.ReplaceAll(s.sql, "'"+value+"'", "NULL")
	}
	t.inexact = true
	f := t.add("migration-enum-value-untried", Warning,
		"line %d uses a new enum value, which a trial cannot commit; NULL was tried instead", s.line)
	f.Remedy = "for an exact check, add the value in an earlier migration"
	if err = t.exec(ctx, s); err != nil {
		f.Message += ", and failed, so the statement is not checked: " + err.Error()
		_, err = t.conn.Exec(ctx, undo)
	}
	return err
}
