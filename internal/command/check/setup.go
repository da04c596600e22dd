package check

import (
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/tables/survey"
)

// This file tells the rights and publications that every new connector lacks from the findings that need a decision.

// refusalID names a refusal that has no id by what its remedy changes.
func refusalID(c checkpoint.ServerChange) problem.ID {
	switch {
	case c.Setting == "wal_level":
		return "wal-level-too-low"
	case c.Setting == "max_replication_slots":
		return "slots-exhausted"
	case c.ReplicationRole != "":
		return "role-lacks-replication"
	case c.Effect == advise.GrantsCreate:
		return "role-lacks-create"
	case c.Effect == advise.GrantsOutbox:
		return "role-lacks-outbox-rights"
	case c.Effect == advise.CreatesPublication:
		return "publication-missing"
	}
	return "start-refused"
}

// purposeOf returns Finding.purpose for a refusal's remedy.
func purposeOf(change checkpoint.ServerChange) string {
	switch {
	case change.ReplicationRole != "":
		return purposeReplication
	case change.Effect == advise.GrantsCreate:
		return purposeCreate
	case change.Effect == advise.GrantsOutbox:
		return purposeOutbox
	}
	return ""
}

// isSetUp reports whether f only asks for a right or a publication that a script provides.
func (f Finding) isSetUp() bool {
	switch {
	case !f.runs():
		return false
	case f.Area == areaKafka:
		return f.acl != ""
	case len(f.table.statements()) > 0:
		return len(f.obstacles) == 0
	}
	return f.purpose != ""
}

// Steps says what remains to be done before the first start.
type Steps struct {
	SQL, Kafka bool // that script fixes a problem
	Restart    bool // of PostgreSQL
	ByHand     bool // no script fixes some problem
}

// Steps returns what the problems of r ask for.
func (r Report) Steps() (s Steps) {
	for _, f := range r {
		switch {
		case f.Status != Problem:
			continue
		case f.Fix == "":
			s.ByHand = true
		case f.Area == areaKafka:
			s.Kafka = true
		default:
			s.SQL = true
		}
		s.Restart = s.Restart || f.Restart
	}
	return s
}

// Unexpected returns the warnings and problems, without the missing rights and publications that Steps provides.
func (r Report) Unexpected() (found Report) {
	steps := r.Steps()
	for _, f := range r {
		scriptFollows := steps.SQL
		if f.Area == areaKafka {
			scriptFollows = steps.Kafka
		}
		expected := f.isSetUp() || f.ID == idWaysOffer || f.ID == idOutboxUnreadable
		provided := expected && scriptFollows
		if f.Status == OK || provided {
			continue
		}
		if f.Fix != "" && len(f.obstacles) > 0 {
			special := slices.DeleteFunc(f.table.statements(), survey.Statement.IsRoutine)
			f.Message = "table " + f.subject + ": " + strings.Join(f.obstacles, "; also, ")
			alternatives := f.steps[1:] // the first step is the whole fix
			f.SetRemedy(append([]string{"the script runs " + problem.Run(survey.JoinSQL(special))}, alternatives...)...)
		}
		found = append(found, f)
	}
	return found
}
