package survey

import (
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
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

// Effect is what a statement does, for the summary of a script.
type Effect int

// The effects of the statements in remedies.
const (
	ChangesPublication Effect = iota // in another way than Publishes
	GrantsRead
	Publishes
	AltersTable
	BypassesRowSecurity
	SetsConfiguredIdentity
)

// Statement is one SQL statement of a remedy.
type Statement struct {
	SQL    string
	Lock   Lock
	Effect Effect
	// Table, if not empty, is the table's quoted name in SQL. Other tables may need the same statement.
	Table   string
	TableAt int // where Table begins in SQL
	// Caution, if not empty, says how the application's writes can fail afterwards. It does not name the table.
	Caution string
	// ReplacesFilter means that a connector with the former row filter would undo the statement.
	ReplacesFilter bool
	SetsFull       bool // it sets REPLICA IDENTITY FULL
}

// IsRoutine reports whether even a faultless table needs s, if it belongs to another role.
func (s Statement) IsRoutine() bool { return s.Effect == GrantsRead || s.Effect == Publishes }

// isRoutine reports whether routine statements are all that a asks for.
func (a SetAside) isRoutine() bool {
	return a.fix != nil && !slices.ContainsFunc(a.fix, func(s Statement) bool { return !s.IsRoutine() })
}

// JoinSQL returns the statements as one line.
func JoinSQL(statements []Statement) string {
	texts := make([]string, len(statements))
	for i, s := range statements {
		texts[i] = s.SQL
	}
	return strings.Join(texts, "; ")
}

// refuseFirstStart returns the refusal of a first start that cannot capture a table.
func (s *Surveyor) refuseFirstStart(a SetAside) error {
	steps := a.Steps()
	switch publishes := slices.ContainsFunc(a.fix, func(s Statement) bool { return s.Effect == Publishes }); {
	case publishes && !s.o.Existing:
		// A refused start creates no publications. The script does, before it adds the table.
		steps[0] = "print the script for an administrator: " + problem.Run("walrelay check -c FILE --fix=sql")
	case a.refusal != nil:
		return a.refusal
	}
	return advise.With(&checkpoint.Refusal{What: "table " + a.Table + " cannot be captured: " + a.Reason}, steps...)
}

// fixedBy returns a with a remedy that is only SQL.
func (a SetAside) fixedBy(statements ...Statement) SetAside {
	a.fix, a.Remedy = statements, JoinSQL(statements)
	return a
}

// unlocked returns a statement that changes a publication and locks no table.
func unlocked(format string, names ...any) Statement {
	return Statement{SQL: fmt.Sprintf(format, names...)}
}

// grantSelect returns the statements that let a role read a table.
func grantSelect(t replication.Table, role string) []Statement {
	to, table := " TO "+replication.SQLName(role), replication.SQLName(t.Schema, t.Name)
	const grant = "GRANT SELECT ON "
	return []Statement{
		{SQL: "GRANT USAGE ON SCHEMA " + replication.SQLName(t.Schema) + to, Effect: GrantsRead},
		{SQL: grant + table + to, Effect: GrantsRead, Table: table, TableAt: len(grant)},
	}
}

// addTable returns the statement that publishes a table. target is its quoted name, with or without ONLY.
func addTable(publication, target string) Statement {
	return Statement{
		SQL:  fmt.Sprintf("ALTER PUBLICATION %s ADD TABLE %s", replication.SQLName(publication), target),
		Lock: ShareUpdateExclusive, Effect: Publishes,
	}
}

// alterTable returns an ALTER TABLE statement.
func alterTable(schema, table, action string) Statement {
	return Statement{
		SQL:  "ALTER TABLE " + replication.SQLName(schema, table) + " " + action,
		Lock: AccessExclusive, Effect: AltersTable,
	}
}
