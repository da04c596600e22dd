package tablestate

import (
	"os"
	"strings"
	"testing"
)

// eachNeed calls f with every input of Decide.
func eachNeed(f func(Origin, Facts)) {
	for o := range OriginTruncated + 1 {
		for bits := range 1 << 9 {
			is := func(i int) bool { return bits>>i&1 == 1 }
			f(o, Facts{is(0), is(1), is(2), is(3), is(4), is(5), is(6), is(7), is(8)})
		}
	}
}

func rulesOutTruncate(f Facts) bool { return f.KeepsRows || !f.MayTruncate }

func TestNoNeedCausesMoreThanItMay(t *testing.T) {
	eachNeed(func(o Origin, f Facts) {
		p, unasked := Decide(o, f), o == OriginDetected || o == OriginDoubted
		forbidden := !f.Wanted || f.AboveLimit
		unsweepable := f.KeepsRows || !f.Keyed
		requested := o == OriginReplace || o == OriginRefill
		partial := p == PlanReadPart || p == PlanSweep
		putOff := p == PlanAskApproval || p == PlanCompare
		for rule, broken := range map[string]bool{
			"no read against the configuration": p.Reads() && unasked && forbidden,
			"no truncate if a sweep will do":    p == PlanTruncateThenRead && f.Keyed && o != OriginReplace && o != OriginUnswept,
			"no truncate of others' or kept rows": p == PlanTruncateThenRead && o != OriginReplace && o != OriginRefill &&
				rulesOutTruncate(f),
			"no sweep of kept rows, or without keys": p == PlanReadThenSweep && unsweepable,
			"no read that leaves stale rows":         p == PlanRead && !f.KeepsRows,
			"a request is served":                    !p.Reads() && requested,
			"a part is repaired only on its own":     partial != (o >= OriginAttached && p != PlanMark && p != PlanNothing),
			"nothing is left in silence":             p == PlanNothing && !f.SkipsTruncates,
			"no sweep of rows that stay":             p == PlanSweep && f.KeepsRows,
			"a doubt alone sends nothing":            o == OriginDoubted && p.Reads(),
			"no comparison above the limit":          p == PlanCompare && forbidden,
			"nobody is asked twice":                  !unasked && putOff,
		} {
			if broken {
				t.Errorf("%s: origin %d with %+v causes %q", rule, o, f, p)
			}
		}
	})
}

func TestTheDesignNoteHasTheDecision(t *testing.T) {
	page, err := os.ReadFile("../capture/DESIGN.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(page), "| need | if | walrelay does this |\n| --- | --- | --- |\n")
	table, _, _ = strings.Cut(table, "\n\n")
	eachNeed(func(o Origin, f Facts) {
		holds := map[string]bool{
			"found or in doubt": o == OriginDetected || o == OriginDoubted, "in doubt": o == OriginDoubted, "`--replace`": o == OriginReplace,
			"any": true, "always": true, "an attached partition": o == OriginAttached, "an unsent truncate": o == OriginTruncated,
			"an impossible sweep": o == OriginUnswept,
			"found":               o == OriginDetected, "found or approved": o == OriginDetected || o == OriginAdmitted,
			"an attached partition or an entering row": o == OriginAttached || o == OriginEntered,

			"snapshots of the table are off":                              !f.Wanted,
			"those rows can be read on their own":                         f.Partial,
			"no read of the whole table is running":                       f.Partial,
			"a truncate is not ruled out, and becomes a record":           f.MayTruncate && !f.KeepsRows && f.Truncates,
			"the work is within the limit, and the topic can be compared": f.Compares && !f.AboveLimit,
			"the work is within the limit, and single records will do":    f.Compares && !f.AboveLimit && f.Keyed && f.Partial,
			"rows have no key, and a truncate is ruled out":               !f.Keyed && rulesOutTruncate(f),
			"the work is above the limit":                                 f.AboveLimit,
			"rows have no key":                                            !f.Keyed,
			"a truncate reaches every partition, and only this table":     f.MayTruncate && f.Truncates,
			"`source.skip` has truncates":                                 f.SkipsTruncates,
			"`source.skip` has deletes or truncates":                      f.KeepsRows,
		}
		var documented string
		for row := range strings.Lines(table) {
			if cells := strings.Split(strings.Trim(row, "| \n"), " | "); holds[cells[0]] && holds[cells[1]] {
				documented = cells[2]
				break
			}
		}
		if p := Decide(o, f); p.String() != documented {
			t.Errorf("origin %d with %+v causes %q, but the manual says %q", o, f, p, documented)
		}
	})
}

func TestADeleteNeedsProofOrApproval(t *testing.T) {
	for e := range EvidenceContested + 1 {
		for bits := range 1 << 6 {
			is := func(i int) bool { return bits>>i&1 == 1 }
			twin, a := is(0), Authority{is(1), is(2), is(3), is(4), is(5)}
			audited := e == EvidenceStray && a.Asked
			ours := e == EvidenceProven || audited
			unprotected := !a.Kept || twin || a.Empties || a.Asked
			needsNoApproval := ours && unprotected && !a.Mixed
			allowed := a.Approved || needsNoApproval
			want := e != EvidenceContested && allowed
			if v := Gate(e, twin, a); (v == VerdictDelete) != want || (v == VerdictLeave) != (e == EvidenceContested) {
				t.Errorf("evidence %d, twin %t, %+v has verdict %d", e, twin, a, v)
			}
		}
	}
}
