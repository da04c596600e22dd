package audit

import (
	"fmt"
	"strings"
	"time"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/base/wording"
)

// shownTables limits the names in Progress.
const shownTables = 10

// Progress describes the audit of all tables in one line. It is empty if there are none.
func Progress(tables []TableStatus, now time.Time) string {
	if len(tables) == 0 {
		return ""
	}
	var equal, partly, differ, failed, pending int
	var large []string
	oldest := now
	for _, t := range tables {
		switch {
		case len(t.Differences) > 0:
			differ++
		case t.Problem != "":
			failed++
		case t.AboveLimit:
			large = append(large, t.Table)
		case t.Equal.IsZero() || t.Outdated:
			pending++
		case t.Incomplete != "":
			partly++
		default:
			equal++
			if t.Equal.Before(oldest) {
				oldest = t.Equal
			}
		}
	}
	parts := []string{fmt.Sprintf("%d of %d tables compared and equal", equal, len(tables))}
	if equal > 0 {
		parts[0] += " up to " + clock(oldest, now)
	}
	add := func(n int, what string) {
		if n > 0 {
			parts = append(parts, fmt.Sprint(n, " ", what))
		}
	}
	add(partly, "compared only in part")
	add(differ, "different")
	add(failed, "not comparable")
	add(len(large), "above the limit ("+wording.List(large, shownTables)+")")
	add(pending, "not compared yet")
	return strings.Join(parts, ", ")
}

func repairCommand(table string) string {
	return "walrelay verify --repair -c FILE --table " + quoting.Shell(table)
}

// Problems returns a warning for each table that differs, or that could not be compared.
func Problems(tables []TableStatus) (list []problem.Problem) {
	for _, t := range tables {
		p := problem.Differs.About(t.Table, t.Table+": "+t.Summary)
		if len(t.Differences) == 0 {
			if t.Problem == "" {
				continue
			}
			p.Code = problem.NotCompared
		}
		if endsWithAdvice := t.Advice != "" && !t.Repairing && t.Problem == ""; endsWithAdvice {
			p.Message = problem.Message{Text: t.Table + ": " + t.finding(), Steps: problem.Steps(t.MarkedAdvice)}
		}
		list = append(list, p)
	}
	return list
}
