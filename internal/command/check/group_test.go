package check

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/tables/survey"
)

// manyTables returns the report on 1,000 tables of another role. Every hundredth has no key.
func manyTables() Report {
	p := survey.Preview{SQL: map[string][]survey.Statement{}}
	for i := range 1000 {
		name := fmt.Sprintf("public.t%d", i)
		a := survey.SetAside{Table: name, Reason: "it belongs to role app"}
		if i%100 == 0 {
			a.Reason += "; also, no primary key"
			p.SQL[name] = []survey.Statement{{
				SQL: "ALTER TABLE " + name + " REPLICA IDENTITY FULL", Lock: survey.AccessExclusive, Caution: "writes can fail",
				Effect: survey.AltersTable,
			}}
		}
		p.SQL[name] = append(p.SQL[name],
			survey.Statement{SQL: "GRANT USAGE ON SCHEMA public TO r", Effect: survey.GrantsRead},
			survey.Statement{
				SQL: "GRANT SELECT ON " + name + " TO r", Effect: survey.GrantsRead, Table: name, TableAt: len("GRANT SELECT ON "),
			},
			survey.Statement{
				SQL: "ALTER PUBLICATION p ADD TABLE " + name, Lock: survey.ShareUpdateExclusive,
				Effect: survey.Publishes, Table: name, TableAt: len("ALTER PUBLICATION p ADD TABLE "),
			})
		p.SetAside = append(p.SetAside, a)
	}
	s := section{area: areaTables}
	s.addPreview(p)
	return s.found
}

func TestBriefGroupsEqualFindingsAndLimitsTheRest(t *testing.T) {
	r := manyTables()
	brief := r.Brief(0)
	if strings.Count(brief, "\n") != 8 || !strings.Contains(brief, "the same for 989 more: public.t2, ") ||
		strings.Count(brief, "the same for 9 more") != 2 {
		t.Error(brief)
	}
	if n := strings.Count(r.String(), "cannot be captured"); n != 1000 {
		t.Errorf("the full report has %d tables", n)
	}
	for i := range 30 {
		r = append(r, Finding{Status: Problem, Message: fmt.Sprint("unique ", i)})
	}
	if brief := r.Brief(0); !strings.HasSuffix(brief, "unique 9\nand 20 more findings; -v lists them all\n") {
		t.Error(brief)
	}
}

func TestFindingsAreGroupedByTheSubjectThatTheyCarry(t *testing.T) {
	var s section
	var refusals []error
	for _, name := range []string{"s.a b", "s.line\nbreak", "s.c"} {
		refusals = append(refusals, &survey.TableError{Table: name, Err: &checkpoint.Refusal{What: name + " has no id"}})
		s.addPreview(survey.Preview{Warnings: []problem.Problem{
			{Text: fmt.Sprint(name, " has ", len(name), " children"), Tables: []string{name}, Kind: "children"},
		}})
	}
	s.failed(errors.Join(refusals...))
	if brief := s.found.Brief(0); strings.Count(brief, `the same for 2 more: s.line\u000abreak, s.c`) != 2 {
		t.Error(brief)
	}
	if all := s.found.String(); strings.Count(all, "\n") != 6 {
		t.Errorf("not one line for each finding:\n%s", all)
	}
}

func TestTheScriptWarnsFirstAndTakesStrongLocksLast(t *testing.T) {
	script := manyTables().SQLScript()
	rest := script
	for _, text := range []string{
		"SELECT on 1000 tables", "identity of 10 tables", "writes can fail", "CAUTION", "\nGRANT USAGE",
		"\nGRANT SELECT ON public.t900 ", "SET lock_timeout = '2s'", "ADD TABLE ' || t, 'GRANT SELECT ON ' || t || ' TO r')",
		"\nCALL pg_temp.publish('public.t999');\n", "ACCESS EXCLUSIVE", "'200ms'",
		"\nCALL pg_temp.retry('ALTER TABLE public.t0 REPLICA IDENTITY FULL', 'ALTER PUBLICATION p ADD TABLE public.t0');",
	} {
		var found bool
		if _, rest, found = strings.Cut(rest, text); !found {
			t.Fatalf("%q is missing or out of order", text)
		}
	}
	if n := strings.Count(script, "GRANT USAGE"); n != 1 {
		t.Errorf("GRANT USAGE appears %d times", n)
	}
}

func TestTheScriptForLaterTablesCanRunLineByLine(t *testing.T) {
	r := manyTables()
	r[0].owners = "'app'"
	r = append(r, Finding{Status: Warning, Fix: "DO $$ BEGIN -- a comment\nEND $$", purpose: purposeGuard, scripted: true})
	script := r.SQLScript()
	for _, s := range split(script) {
		if strings.Contains(s.sql, "\n") {
			t.Errorf("several lines: %s", s.sql)
		}
	}
	if n := strings.Count(script, "\nCALL "); n != 1000 {
		t.Errorf("%d transactions for 1000 tables", n)
	}
}

func TestOnlyWhatTheNextScriptSetsUpIsExpected(t *testing.T) {
	acl := Finding{Status: Problem, Area: areaKafka, Fix: "kafka-acls.sh", acl: "Write on topic t"}
	slower := Finding{Status: Warning, Fix: "GRANT", purpose: purposeCatchUp, scripted: true}
	restart := Finding{Status: Problem, Fix: "ALTER SYSTEM", Restart: true}
	for i, c := range []struct {
		report     Report
		steps      Steps
		unexpected int
	}{
		{Report{acl, {Status: OK}}, Steps{Kafka: true}, 0},
		{Report{acl, slower}, Steps{Kafka: true}, 1},
		{Report{restart, slower}, Steps{SQL: true, Restart: true}, 1},
		{Report{{Status: Problem, Area: areaKafka}}, Steps{ByHand: true}, 1},
	} {
		if steps, found := c.report.Steps(), c.report.Unexpected(); steps != c.steps || len(found) != c.unexpected {
			t.Errorf("report %d: got %+v and %v", i, steps, found)
		}
	}
}

func TestTheScriptAsksForAStopBeforeItReplacesARowFilter(t *testing.T) {
	drop := survey.Statement{SQL: "ALTER PUBLICATION p DROP TABLE t", Lock: survey.ShareUpdateExclusive, ReplacesFilter: true}
	script := Report{{table: newTableFix([]survey.Statement{drop})}}.SQLScript()
	if !strings.Contains(script, filterCaution+"CALL pg_temp.retry('"+drop.SQL) {
		t.Errorf("no caution precedes the statement in:\n%s", script)
	}
}

func TestATerminalShowsTheEffectsOfAMigration(t *testing.T) {
	brief := Report{
		{Status: OK, Area: "postgres", Message: "wal_level is logical"},
		{Status: OK, Area: areaMigration, Message: "table public.users gets the columns (salary)"},
	}.Brief(100)
	if !strings.Contains(brief, "1 check passed") || !strings.Contains(brief, "salary") || strings.Contains(brief, "wal_level") {
		t.Errorf("the report is:\n%s", brief)
	}
}

func TestNoRequiredRightFollowsAnOptionalOne(t *testing.T) {
	script := Report{
		{Status: Warning, Message: "slower", Fix: "GRANT faster", purpose: "speed", scripted: true},
		{Status: Problem, Message: "no marks", Fix: "GRANT needed", purpose: "marks"},
	}.SQLScript()
	if !strings.HasSuffix(script, "GRANT needed;\n-- optional: slower\nGRANT faster;\n") {
		t.Errorf("the script is:\n%s", script)
	}
}
