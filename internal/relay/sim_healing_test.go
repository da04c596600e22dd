package relay

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/replication"
)

// This file has the phase after the faults, and the rules for its end.

// heal ends all faults. Then it does what the warnings advise, until none is left.
func (s *sim) heal() {
	clear(s.aside)
	s.survey()
	s.resumeAll()
	s.sessionAtEnd = s.simSession
	if s.options.audit.Enabled {
		s.awaitAudit()
		s.kill()
		s.auditOff = true // it would never be idle
		s.start()
		s.catchUp()
	}
	s.judgeDrafts()
	s.checkVerify()
	if !s.idle() { // a requested repair has ended meanwhile, so the status may be ahead of the checkpoint
		s.catchUp()
	}
	for i := range s.db.tables {
		if t := &s.db.tables[i]; s.lost[t.id] { // limits.md: "A server can lose what it has committed"
			s.request(t.String(), true)
			s.catchUp()
		}
	}
	for round, warnings := 0, s.judge(); len(warnings) > 0; round, warnings = round+1, s.judge() {
		if round == 5 {
			s.fail("the remedies have no effect: %v", warnings)
		}
		for _, table := range slices.Sorted(maps.Keys(warnings)) {
			s.logf("warning: %s", warnings[table])
			switch text := warnings[table]; {
			case strings.Contains(text, "--approve") && !s.did["stranger"]:
				s.control(checkpoint.ActionApprove, table)
			case strings.Contains(text, "--replace") && !strings.Contains(text, "--approve") && round < 2:
				s.request(table, true)
			case strings.Contains(text, "then end this warning") && round < 2:
				s.request(table, false)
			default:
				s.control(checkpoint.ActionDismiss, table)
			}
		}
		s.catchUp()
	}
	s.checkNothingLost()
	s.pass(0)
}

// resumeAll catches up, and resumes what is paused. A pause may wait behind a request, or still be in the WAL.
func (s *sim) resumeAll() {
	for steps := 0; !s.idle(); steps++ {
		if steps%200 == 0 && (s.did["pause"] || s.did["signal"]) {
			s.kafka.requests = append(s.kafka.requests, checkpoint.NewControl(checkpoint.ActionResume, nil, time.Now()))
		}
		s.stepAtMost(steps)
	}
	s.catchUp()
}

// idle reports whether Kafka has the whole WAL, and the connector knows of no work.
func (s *sim) idle() bool {
	l := s.loop
	return l.committed.LSN == s.db.end && l.inFlight == nil && !l.current.Moved() && !l.stop.begun &&
		s.nextRequest == int64(len(s.kafka.requests)) && len(l.inbox.updates)+len(l.inbox.lost) == 0 && l.tables.Finished()
}

// catchUp lets the connector work until three catalog polls have given it nothing to do.
func (s *sim) catchUp() {
	for steps, since := 0, s.polls; s.polls < since+4; steps++ {
		s.stepAtMost(steps)
		if !s.idle() {
			since = s.polls
		}
		if steps%200 == 199 && (s.did["pause"] || s.did["signal"]) {
			s.kafka.requests = append(s.kafka.requests, checkpoint.NewControl(checkpoint.ActionResume, nil, time.Now()))
		}
	}
}

func (s *sim) stepAtMost(steps int) {
	if steps == 20_000 {
		s.fail("the connector does not finish: %+v, %+v", s.load().Members, s.load().Tables)
	}
	s.step()
}

// awaitAudit waits until the audit has found all tables equal, if nothing but the vandal can have made them differ.
func (s *sim) awaitAudit() {
	if !s.did["vandal"] || !s.audited() {
		return
	}
	for steps, since := 0, time.Now(); ; steps++ {
		status := s.state.Audit.Status(time.Now())
		unproven := func(t audit.TableStatus) bool {
			if isDraft(t.Table) {
				return false
			}
			return tableOf(s.db.tables, t.Table).key != nil && (t.Equal.Before(since) || len(t.Differences) > 0)
		}
		if len(status) >= 2 && !slices.ContainsFunc(status, unproven) {
			s.checked["audits that end equal"]++
			return
		}
		// topics.md: no record repairs a key that added partitions have split, so its table is never equal again.
		mayBeRepaired := func(t audit.TableStatus) bool {
			onlySplit := len(t.Differences) == 1 && t.Differences["disordered"] > 0
			return unproven(t) && !onlySplit
		}
		staysSplit := s.did["new-partition"] && len(status) >= 2 && !slices.ContainsFunc(status, mayBeRepaired)
		hasForeignKey := slices.ContainsFunc(slices.Collect(maps.Values(s.keys)), func(k *simKey) bool {
			return k.foreign && k.damaged
		})
		if s.harsh || staysSplit || hasForeignKey || len(s.state.Warnings.List()) > 0 {
			// The audit leaves rows that are kept on purpose, and it repairs nothing that retention may explain.
			for _, k := range s.keys {
				s.lost[k.table] = s.lost[k.table] || k.damaged
			}
			return
		}
		if steps == 20_000 {
			s.fail("the audit does not repair the damage: %+v", status)
		}
		s.step()
	}
}

// checkVerify fails if verify calls a table equal although consumers have something else.
func (s *sim) checkVerify() {
	var tables []string
	for i := range s.db.tables {
		tables = append(tables, s.db.tables[i].String())
	}
	for i, r := range s.verify(tables...).Tables {
		s.logf("verify %s: %d differences %s%s", r.Table, r.Differences(), r.Refused, r.Incomplete)
		// A limit: "Record keys have a schema, as in Avro. The table is renamed"
		t := &s.db.tables[i]
		respelled := s.currentKey(t, "").schema != "" && s.did["rename "+t.id] &&
			(len(s.load().Members[r.Table].Marks) > 0 || s.did["dismiss "+t.id])
		if r.Differences() > 0 || r.Refused+r.Incomplete != "" || respelled {
			continue
		}
		s.checked["equal tables"]++
		if found := s.differences(t); len(found) > 0 {
			s.fail("verify calls %s equal, but consumers have %v", r.Table, found)
		}
	}
}

// markCauses lists, by the first word of a mark's reason, the events and settings that can cause it.
var markCauses = map[stale.Kind][]string{
	stale.Cancelled:   {"cancel", "signal"},
	stale.PartialRows: {"dead letter"},
	stale.Expired:     {"expire"},
	stale.Unswept:     {"stranger", "aside", "rename", "restore"}, // the last three interrupt a repair
	stale.Undecided:   {"expire", "cancel", "reread-limit"},
	stale.ReadWaits:   {"reread-limit"},
	stale.DeletesWait: {"delete-limit", "dismiss", "stranger"},
	stale.Dropped:     {"reread-limit", "cancel"}, // it stays until the re-read is done
}

// judge fails unless each table equals the consumer's copy, or has a warning with a cause. It returns the warnings, by
// the name that they are about.
func (s *sim) judge() map[string]string {
	warnings := map[string]string{}
	for i := range s.db.tables {
		t, warned := &s.db.tables[i], false
		for _, name := range []string{"s." + t.id, "s." + t.id + "2"} {
			if member := s.load().Members[name]; member.OID == t.rel.OID {
				for _, mark := range member.Marks {
					s.checkMark(t, name, mark)
					if stale.IsAboutTable(mark) { // a dead letter excuses no other row
						warnings[name], warned = warnings[name]+mark.Text, true
					}
				}
			}
		}
		found := slices.DeleteFunc(s.differences(t), func(d difference) bool {
			// Without a key, no later record makes up for what was dismissed.
			return s.dismissed[d] || t.key == nil && s.did["dismiss k"]
		})
		if len(found) > 0 && !warned {
			s.fail("%s has no warning, but consumers have %v", t, found)
		}
	}
	return warnings
}

func (s *sim) checkMark(t *simTable, name string, mark checkpoint.StaleMark) {
	kind := stale.Parse(mark).Kind
	caused := slices.ContainsFunc(markCauses[kind], func(c string) bool { return s.did[c] || s.with[c] })
	unfinished := s.did["cancel "+t.id] || s.with["reread-limit"] // older marks stay then
	// debezium.md, "Truncates": a table without a key gets no deletes
	// capture/DESIGN.md: there is a warning if a truncate would remove rows that a dismissal has kept
	noTruncate := t.key == nil && (s.routerOptions().Debezium != nil || s.did["dismiss "+t.id])
	// A limit: "During a snapshot --replace, the table is truncated"
	interrupted := kind == stale.UnsentTruncate && s.did["truncate "+t.id] && s.did["kill"]
	// A limit: "A table in doubt cannot be compared"
	sharesOrLacksKey := !s.with["own-topics"] || t.key == nil
	// A truncate no longer explains a new file after a restart or a VACUUM FULL that precedes the next poll.
	mayBeInDoubt := s.did["rewrite"] || s.did["truncate "+t.id] || s.did["alter "+t.id]
	if s.with["bare"] && sharesOrLacksKey && mayBeInDoubt {
		caused = caused || kind == stale.Doubt || kind == stale.ReadWaits
	}
	if !caused && !unfinished && !noTruncate && !interrupted {
		s.fail("%s has a warning without a cause: %s", t, mark.Text)
	}
	if !slices.Contains(s.state.Warnings.List(), stale.Line(name, mark)) {
		s.fail("the status lacks a warning of %s: %s", t, mark.Text)
	}
}

// checkNothingLost fails if a published change of a table with a key has not become a record.
func (s *sim) checkNothingLost() {
	for _, txn := range s.db.wal {
		for seq, c := range txn.changes {
			if c.Relation == signalRelation || c.Op == replication.OpTruncate || c.New != nil && c.New[2].Text[0] == 0xff {
				continue
			}
			if isDraft(c.Relation.Name) { // a whole read may take its place
				continue
			}
			t := tableOf(s.db.tables, c.Relation.Name)
			// limits.md: "A repair sends rows". A gap, a new name or a rewind may also have changed a row filter.
			dropped := s.did["aside"] || s.with["filter"] && t.id == "a" && (s.did["gap a"] || s.did["rename a"] || s.did["restore"])
			if at := (checkpoint.Cut{CommitLSN: txn.CommitLSN, Changes: uint64(seq)}); !s.streamed[at] && !dropped && t.key != nil {
				s.fail("the change at %v is not sent", at)
			}
		}
	}
}
