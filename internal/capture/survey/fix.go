package survey

import (
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/advise"
	"github.com/walrelay/walrelay/replication"
)

// Lock is the lock that a statement takes on its table. A greater value is a stronger lock.
type Lock int

// The locks of the statements in remedies.
const (
	NoLock               Lock = iota
	ShareUpdateExclusive      // conflicts with DDL and VACUUM, but not with reads and writes
	AccessExclusive           // conflicts with everything, also while it is being waited for
)

// Statement is one SQL statement of a remedy.
type Statement struct {
	SQL  string
	Lock Lock
	// Caution, if not empty, says how the application's writes can fail afterwards. It does not name the table.
	Caution string
	// ReplacesFilter means that a connector with the former row filter would undo the statement.
	ReplacesFilter bool

	needsPublication bool // it fails unless the publication exists
}

// JoinSQL returns the statements as one line.
func JoinSQL(statements []Statement) string { return strings.Join(sqlOf(statements), "; ") }

func sqlOf(statements []Statement) []string {
	texts := make([]string, len(statements))
	for i, s := range statements {
		texts[i] = s.SQL
	}
	return texts
}

// refuseFirstStart returns the refusal of a first start that cannot capture a table.
func (s *Surveyor) refuseFirstStart(a SetAside) error {
	steps := []string{a.Remedy}
	switch publishes := slices.ContainsFunc(a.fix, func(s Statement) bool { return s.needsPublication }); {
	case publishes && !s.o.Existing:
		// A refused start creates no publications. The script does, before it adds the table.
		steps = []string{"walrelay check -c FILE --fix=sql prints the script for an administrator"}
	case a.refusal != nil:
		return a.refusal
	case a.Remedy == JoinSQL(a.fix):
		steps = sqlOf(a.fix)
	}
	if !a.noExclusion {
		steps = append(steps, "or "+exclusion(a.Table))
	}
	return advise.With(&checkpoint.Refusal{What: "table " + a.Table + " cannot be captured: " + a.Reason}, steps...)
}

// fixedBy returns a with a remedy that is only SQL.
func (a SetAside) fixedBy(statements ...Statement) SetAside {
	a.fix, a.Remedy = statements, JoinSQL(statements)
	return a
}

// unlocked returns a statement that locks no table.
func unlocked(format string, names ...any) Statement {
	return Statement{SQL: fmt.Sprintf(format, names...)}
}

// grantSelect returns the statements that let a role read a table.
func grantSelect(t replication.Table, role string) []Statement {
	to := replication.SQLName(role)
	return []Statement{
		unlocked("GRANT USAGE ON SCHEMA %s TO %s", replication.SQLName(t.Schema), to),
		unlocked("GRANT SELECT ON %s TO %s", replication.SQLName(t.Schema, t.Name), to),
	}
}

// addTable returns the statement that publishes a table. target is its quoted name, with or without ONLY.
func addTable(publication, target string) Statement {
	return Statement{
		SQL:  fmt.Sprintf("ALTER PUBLICATION %s ADD TABLE %s", replication.SQLName(publication), target),
		Lock: ShareUpdateExclusive, needsPublication: true,
	}
}

// alterTable returns an ALTER TABLE statement.
func alterTable(schema, table, action string) Statement {
	return Statement{SQL: "ALTER TABLE " + replication.SQLName(schema, table) + " " + action, Lock: AccessExclusive}
}
