package oracle

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// story writes the evidence of one table step by step. Each transaction is delivered at once, unless it is missed.
type story struct {
	*Evidence
	table  *Table
	rows   map[int64]Row
	stamp  int64
	commit int
	missed bool
	big    string // of the rows that are written
}

// newStory begins with the rows 1 to 3, which are streamed.
func newStory(change func(*Table)) *story {
	s := &story{Evidence: correct(), rows: map[int64]Row{}}
	s.table = &Table{Name: "app.t", Tag: 1, Topics: []string{"t"}}
	s.Tables, s.Events, s.Journal, s.Log.Records = []*Table{s.table}, nil, nil, nil
	if change != nil {
		change(s.table)
	}
	s.write(1, 2, 3)
	return s
}

func (s *story) next() int64 {
	s.stamp++
	return s.stamp
}

func (s *story) send(seq int, id, oldVer int64, op string, r Row) {
	out := record("t", s.commit, seq, fmt.Sprint(id), fmt.Sprintf(
		`{"op":%q,"before":{"ver":%d},"after":{"tag":1,"id":%d,"ver":%d,"amount":%d,"note":"","big":%q}}`,
		op, oldVer, r.ID, r.Ver, r.Amount, r.Big))
	if s.table.Keyless {
		out.Key = nil
	}
	if !s.missed {
		s.Log.Records = append(s.Log.Records, out)
	}
}

// write inserts or updates rows in one transaction. An update of several moves money to the first.
func (s *story) write(ids ...int64) {
	s.commit++
	for seq, id := range ids {
		old, op := s.rows[id], byte('u')
		r := Row{Tag: 1, ID: id, Ver: s.next(), Amount: old.Amount - 1, Big: s.big}
		if old.Ver == 0 {
			op, r.Amount = 'c', 10
		} else if seq == 0 {
			r.Amount += int64(len(ids))
		}
		s.rows[id] = r
		s.Journal = append(s.Journal, Change{op, 1, id, r.Ver, r.Amount, old.ID, old.Ver})
		s.send(seq, id, old.Ver, "u", r)
	}
}

// remove takes a row out of the table with an operation of the journal. Only a delete has a record.
func (s *story) remove(op byte, id int64) {
	s.commit++
	s.Journal = append(s.Journal, Change{op, 1, id, s.next(), 0, id, s.rows[id].Ver})
	if op == 'd' {
		s.send(0, id, s.rows[id].Ver, "d", Row{})
	}
	delete(s.rows, id)
}

func (s *story) miss(f func()) {
	s.missed = true
	f()
	s.missed = false
}

func (s *story) read() {
	for _, id := range slices.Sorted(maps.Keys(s.rows)) {
		s.send(-1, id, 0, "r", s.rows[id])
	}
}

func (s *story) replace() {
	s.send(-1, 0, 0, "t", Row{})
	s.read()
}

func (s *story) open(l Limit) {
	s.table.Allowances = append(s.table.Allowances, Allowance{l, s.next(), Open})
}

// under runs f under an allowance, with a transaction on either side.
func (s *story) under(l Limit, f func()) {
	s.write(1, 2)
	s.open(l)
	i := len(s.table.Allowances) - 1
	f()
	s.table.Allowances[i].To = s.next()
	s.write(1, 2)
}

// restore delivers what f writes, takes the database back, and applies the remedy.
func (s *story) restore(f func()) {
	s.under(Restore, func() {
		from, commit, rows, journal := s.next(), s.commit, maps.Clone(s.rows), slices.Clone(s.Journal)
		f()
		s.Lost = append(s.Lost, [2]int64{from, s.next()})
		end := s.commit
		s.commit, s.rows, s.Journal = commit, rows, journal
		s.replace()
		s.write(1, 2)
		s.commit = end
	})
}

// swap exchanges the last two records.
func (s *story) swap() { slices.Reverse(s.Log.Records[len(s.Log.Records)-2:]) }

// tale is a course of events, and the rules that it breaks.
type tale struct {
	name, rules string
	tell        func(*story)
}

func judgeTales(t *testing.T, table func(*Table), tales []tale) {
	t.Helper()
	for _, c := range tales {
		s := newStory(table)
		c.tell(s)
		s.table.Rows = slices.Collect(maps.Values(s.rows))
		expectRules(t, c.name, s.Evidence, c.rules)
	}
}

func accounts(t *Table) { t.Total = 30 }

// halveTransfer loses one change of a transfer, and hides that from the fold.
func halveTransfer(s *story) {
	s.write(1, 2)
	s.Log.Records = s.Log.Records[:len(s.Log.Records)-1]
	s.write(1, 3)
	s.write(1, 2, 3)
}

func TestAGapEndsWithItsRepair(t *testing.T) {
	gap := func(s *story) { s.under(Gap, func() { halveTransfer(s) }) }
	judgeTales(t, accounts, []tale{
		{"a loss in the gap", "[]", gap},
		{"before it", "[lost transfer]", func(s *story) { halveTransfer(s); gap(s) }},
		{"after it", "[lost transfer]", func(s *story) { gap(s); halveTransfer(s) }},
		{"between two", "[lost transfer]", func(s *story) { gap(s); halveTransfer(s); gap(s) }},
		{"during a read", "[lost transfer]", func(s *story) { s.under(AutomaticRead, func() { halveTransfer(s) }) }},
	})
}

func TestALostSlotExcusesOnlyTheChangesOfItsGap(t *testing.T) {
	// The stream continues after the gap, and the repair comes later.
	recovery := func(beforeRepair, repair func(*story)) func(*story) {
		return func(s *story) {
			s.under(UnrepairedGap, func() {
				s.under(LostSlot, func() { s.miss(func() { s.write(3, 1) }) })
				s.write(1, 2)
				beforeRepair(s)
				s.under(AutomaticRead, func() { repair(s) })
			})
		}
	}
	nothing := func(*story) {}
	repaired := recovery(nothing, (*story).read)
	judgeTales(t, accounts, []tale{
		{"a repaired gap", "[]", repaired},
		{"no repair", "[fold]", recovery(nothing, nothing)},
		{"a loss before the gap", "[lost transfer]", func(s *story) { halveTransfer(s); repaired(s) }},
		{"a loss between the gap and its repair", "[lost]", recovery(halveTransfer, (*story).read)},
		{"a loss after the repair", "[lost transfer]", func(s *story) { repaired(s); halveTransfer(s) }},
	})
}

func TestALostDeleteIsFoundAlthoughTheTopicFolds(t *testing.T) {
	lose := func(s *story) { s.miss(func() { s.remove('d', 3) }) }
	replace := func(s *story) { s.under(Replace, s.replace) }
	judgeTales(t, nil, []tale{
		{"a delete, and the key again", "[]", func(s *story) { s.remove('d', 3); s.write(3) }},
		{"the key again", "[lost]", func(s *story) { lose(s); s.write(3) }},
		{"a second delete", "[lost]", func(s *story) { lose(s); s.write(3); s.remove('d', 3) }},
		{"a sweep", "[lost]", func(s *story) { lose(s); s.under(AutomaticRead, func() { s.send(-1, 3, 0, "d", Row{}) }) }},
		{"a replace", "[lost]", func(s *story) { lose(s); replace(s) }},
		{"in a gap", "[]", func(s *story) { s.under(Gap, func() { lose(s) }); replace(s) }},
		{"before the stream began", "[]", func(s *story) { lose(s); s.table.Since = s.next(); replace(s) }},
		{"a delete after a change that was taken back", "[]", func(s *story) {
			from, row := s.next(), s.rows[3]
			s.write(3)
			s.Lost, s.Journal, s.rows[3] = [][2]int64{{from, s.next()}}, s.Journal[:3], row
			s.remove('d', 3)
		}},
	})
	judgeTales(t, func(t *Table) { t.Keyless, t.Whole = true, true }, []tale{
		{"a delete without a key", "[]", func(s *story) { s.remove('d', 3) }},
		{"a replace without a key", "[lost]", func(s *story) { lose(s); replace(s) }},
	})
}

func TestOnlyASkippedOperationLeavesARow(t *testing.T) {
	loseDelete := func(s *story) { s.miss(func() { s.remove('d', 3) }) }
	readWithoutKey := func(s *story) {
		s.under(AutomaticRead, func() {
			s.table.Keyless = true
			s.read()
			s.table.Keyless = false
		})
	}
	judgeTales(t, func(t *Table) { t.Skipped = "t" }, []tale{
		{"a read while the key was dropped", "[]", func(s *story) { s.under(RowsWithoutKey, func() { readWithoutKey(s) }) }},
		{"a truncated row", "[]", func(s *story) { s.remove('t', 3) }},
		{"a lost delete", "[fold lost]", loseDelete},
		{"a delete in a gap, which no sweep follows", "[]", func(s *story) { s.under(Gap, func() { loseDelete(s) }) }},
		{"a lost delete after a gap", "[fold lost]", func(s *story) { s.under(Gap, func() {}); loseDelete(s) }},
	})
	judgeTales(t, func(t *Table) { t.Skipped = "dt" }, []tale{
		{"a skipped delete", "[]", loseDelete},
		{"a row that never existed", "[fold invented]", func(s *story) { s.send(-1, 9, 0, "r", Row{ID: 9, Ver: 99}) }},
	})
}

func TestOnlyAFirstSnapshotRepeatsARowAfterASkippedUpdate(t *testing.T) {
	twiceUnder := func(l Limit) func(*story) {
		return func(s *story) { s.under(l, func() { s.read(); s.write(1, 2); s.send(-1, 3, 0, "r", s.rows[3]) }) }
	}
	judgeTales(t, func(t *Table) { t.SkipsUnchanged = true }, []tale{
		{"a first snapshot", "[]", twiceUnder(FirstSnapshot)},
		{"a requested read", "[doubled]", twiceUnder(RequestedRead)},
	})
	judgeTales(t, func(*Table) {}, []tale{{"no update is skipped", "[doubled]", twiceUnder(FirstSnapshot)}})
}

// With format.key: string, a key can equal the stamp of a row that has none.
func TestRowsWithoutKeyAreNotMistakenForKeys(t *testing.T) {
	judgeTales(t, func(*Table) {}, []tale{{"a read while the key was dropped", "[]", func(s *story) {
		s.under(RowsWithoutKey, func() {
			s.under(AutomaticRead, func() {
				s.write(4, 3) // key 3 gets a later stamp than 3
				s.send(-1, 0, 0, "t", Row{})
				s.table.Keyless = true
				s.send(-1, 3, 0, "r", Row{Tag: 1, ID: 3, Ver: 3, Amount: 10, Big: s.big})
				s.table.Keyless = false
				s.replace()
			})
		})
	}}})
}

func TestARestoreExcusesOnlyWhatItTookBack(t *testing.T) {
	restore := func(s *story) {
		s.restore(func() { s.write(1, 2); s.write(2, 3); s.write(4); s.remove('d', 3) })
	}
	disorder := func(s *story) { s.write(2, 3); s.swap() }
	judgeTales(t, accounts, []tale{
		{"a restore", "[]", restore},
		{"two", "[]", func(s *story) { restore(s); restore(s) }},
		{"disorder before it", "[order]", func(s *story) { disorder(s); restore(s) }},
		{"disorder in what it takes back", "[order]", func(s *story) { s.restore(func() { disorder(s) }) }},
		{"disorder after it", "[order]", func(s *story) { restore(s); disorder(s) }},
		{"a truncate before it", "[emptied]", func(s *story) { s.replace(); restore(s) }},
		{"a truncate after it", "[doubled emptied]", func(s *story) { restore(s); s.replace() }},
		{"half a transfer before it", "[lost transfer]", func(s *story) { halveTransfer(s); restore(s) }},
		{"half a transfer after it", "[lost transfer]", func(s *story) { restore(s); halveTransfer(s) }},
	})
	for stamp, rules := range map[int64]string{7: "[]", 8: "[unmarked]"} {
		e := correct()
		e.Events[0].Allowances, e.Events[0].Unmarked = []Allowance{{Restore, 6, 7}}, []int64{stamp}
		expectRules(t, fmt.Sprint("unmarked event ", stamp), e, rules)
	}
}

func TestOnlyEventsThatAreReadInTheirRangeHaveNoOrder(t *testing.T) {
	for _, c := range []struct {
		from  int64
		read  bool
		rules string
	}{{6, true, "[]"}, {7, true, "[order]"}, {6, false, "[order]"}} {
		e := correct()
		e.Events[0].Allowances = []Allowance{{UnorderedRead, c.from, 8}}
		if e.Log.Records[6], e.Log.Records[7] = event(2, 8), event(3, 7); c.read {
			e.Log.Records[7].Headers["position"] = fmt.Sprintf("%016X-snapshot", 3)
		}
		expectRules(t, fmt.Sprint(c), e, c.rules)
	}
}

func TestATableWithoutAKeyIsExcusedOnlyWhileItIsRead(t *testing.T) {
	lose := func(s *story) { s.miss(func() { s.write(4) }) }
	read := func(s *story) { s.under(RequestedRead, func() { lose(s); s.replace(); s.replace() }) }
	judgeTales(t, func(t *Table) { t.Keyless, t.Whole = true, true }, []tale{
		{"a read that starts again, in place of a change", "[]", read},
		{"a change that is held", "[]", func(s *story) { s.under(FirstSnapshot, func() { s.write(2, 3); s.swap() }) }},
		{"one that is late without a read", "[order]", func(s *story) { read(s); s.write(2, 3); s.swap() }},
		{"a loss that a later read hides", "[lost]", func(s *story) { lose(s); read(s) }},
		{"a truncate after the read", "[doubled emptied]", func(s *story) { read(s); s.replace() }},
	})
}

func TestAReplaceExcusesOnlyItsOwnTruncate(t *testing.T) {
	replace := func(s *story) { s.under(Replace, s.replace) }
	judgeTales(t, nil, []tale{
		{"a replace", "[]", replace},
		{"a repair that truncates before it", "[emptied]", func(s *story) { s.under(AutomaticRead, s.replace); replace(s) }},
		{"one after it", "[emptied]", func(s *story) { replace(s); s.under(AutomaticRead, s.replace) }},
	})
}

func TestASnapshotRowIsSentOncePerRead(t *testing.T) {
	twice := func(l Limit) func(*story) {
		return func(s *story) { s.under(l, func() { s.read(); s.read() }) }
	}
	judgeTales(t, nil, []tale{
		{"twice in a first snapshot", "[doubled]", twice(FirstSnapshot)},
		{"twice for one request", "[doubled]", twice(RequestedRead)},
		{"twice for two", "[]", func(s *story) { s.open(RequestedRead); twice(RequestedRead)(s) }},
		{"twice in a repair", "[]", twice(AutomaticRead)},
		{"again after it", "[doubled]", func(s *story) { s.under(AutomaticRead, s.read); s.read() }},
	})
	judgeTales(t, func(t *Table) { t.MaskedKey = true }, []tale{{"twice with a masked key", "[]", twice(FirstSnapshot)}})
	written := func(s *story, big string) { s.big = big; s.write(1, 2, 3); s.big = "" }
	during := func(big string) func(*story) {
		return func(s *story) { s.under(FirstSnapshot, func() { written(s, big); s.read(); s.read() }) }
	}
	judgeTales(t, nil, []tale{{"twice by keys, with large values written meanwhile", "[doubled]", during("large")}})
	judgeTales(t, func(t *Table) { t.ByPages = true }, []tale{
		{"twice by pages", "[doubled]", twice(FirstSnapshot)},
		{"with large values written meanwhile", "[]", during("large")},
		{"with large ones, and small ones after them", "[]", func(s *story) {
			s.under(FirstSnapshot, func() { written(s, "large"); written(s, ""); s.read(); s.read() })
		}},
		{"with small ones", "[doubled]", during("")},
		{"with large ones written before", "[doubled]", func(s *story) {
			written(s, "large")
			s.open(FirstSnapshot)
			s.read()
			s.read()
		}},
	})
	judgeTales(t, func(t *Table) { t.ByPages, t.SkipsUnchanged = true, true }, []tale{
		{"twice by pages, with skipped updates", "[]", twice(FirstSnapshot)},
		{"again after that read", "[doubled]", func(s *story) { s.under(FirstSnapshot, s.read); s.read() }},
	})
}

func TestOnlyTheWarningOfAnOpenLimitExcusesAStaleTopic(t *testing.T) {
	const (
		missed   = "the stream may have missed changes of app.t: it left the publication"
		detached = "t_p1 of app.t: detached; the stream has no deletes for the removed rows, so the topic still has them"
	)
	stale := func(l Limit, op byte, warning string) func(*story) {
		return func(s *story) {
			s.open(l)
			s.under(Gap, func() { s.miss(func() { s.remove(op, 3) }) })
			s.Warnings = []string{warning}
		}
	}
	judgeTales(t, nil, []tale{
		{"stale, and said so", "[]", stale(RepairRuledOut, 'd', missed)},
		{"another table", "[fold]", stale(RepairRuledOut, 'd', strings.Replace(missed, "app.t", "app.t2", 1))},
		{"another subject", "[fold]", stale(RepairRuledOut, 'd', "column secret of app.t was renamed")},
		{"a comparison", "[fold]", stale(RepairRuledOut, 'd', "app.t is being compared with its topic")},
		{"another limit's warning", "[fold]", stale(RepairRuledOut, 'd', detached)},
		{"a repair is owed", "[fold]", stale(AutomaticRead, 'd', missed)},
		{"a partition's row", "[]", stale(RemovedPartition, 'x', "")},
		{"a lost delete beside it", "[fold]", stale(RemovedPartition, 'd', detached)},
		{"a row under a second key, which has expired", "[]", func(s *story) {
			s.open(ExpiredRecords)
			s.under(AutomaticRead, func() { s.send(-1, 9, 0, "r", s.rows[3]) })
			s.Warnings = []string{"consumers of app.t may have stale rows, because retention has removed records"}
		}},
		{"a row from before the limit", "[fold]", func(s *story) {
			stale(AutomaticRead, 'd', missed)(s)
			s.open(RepairRuledOut)
		}},
		{"the limit is over", "[fold]", func(s *story) {
			stale(RepairRuledOut, 'd', missed)(s)
			s.table.Allowances[0].To = s.next()
		}},
	})
}

// The tests of the manual check that the links lead somewhere.
func TestEachLimitIsLinkedToTheManual(t *testing.T) {
	page, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	source, err := os.ReadFile("allowance.go")
	limits := regexp.MustCompile(`Limit = "(.+)"`).FindAllStringSubmatch(string(source), -1)
	if len(limits) == 0 {
		t.Fatalf("found no limits: %v", err)
	}
	for _, match := range limits {
		if l := match[1]; !regexp.MustCompile(`(?m)^\| \[` + l + `\]\([./]+/docs/`).Match(page) {
			t.Errorf("README.md has no row that links %q to the manual", l)
		}
	}
}

func TestAnIncompleteUpdateAllowsOneSnapshotRecord(t *testing.T) {
	tell := func(missing string, completions int) func(*story) {
		return func(s *story) {
			s.under(RequestedRead, func() {
				s.write(3)
				s.Log.Records[len(s.Log.Records)-1].Headers["toast-missing"] = missing
				for range completions {
					s.send(-1, 3, 0, "r", s.rows[3])
				}
				s.read()
			})
		}
	}
	judgeTales(t, func(t *Table) { t.Completed = true }, []tale{
		{"beside a requested read", "[]", tell(`["big"]`, 1)},
		{"twice", "[doubled]", tell(`["big"]`, 2)},
		{"after a complete update", "[doubled]", tell("", 1)},
	})
	judgeTales(t, nil, []tale{{"without the setting", "[doubled]", tell(`["big"]`, 1)}})
}
