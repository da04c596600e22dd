package capture

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/verify/audit"
)

// This file has the rules that a model must keep; see TestSimulation.

// history is what the rules must know about the past.
type history struct {
	did       map[string]bool      // each kind of event so far, also followed by its table
	written   map[string]time.Time // by key, the time of its last row in the topic
	kept      map[string]bool      // keys without a row, whose staying the operator has accepted
	accepted  map[string]bool      // tables whose warnings were dismissed
	dismissed map[string]time.Time // by table, as stored
	repair    map[string]string    // by table, the request of its repair
	swept     map[string]int       // by table, the deletes of that repair
}

func newHistory() history {
	return history{
		did: map[string]bool{}, written: map[string]time.Time{}, kept: map[string]bool{}, accepted: map[string]bool{},
		dismissed: map[string]time.Time{}, repair: map[string]string{}, swept: map[string]int{},
	}
}

func (h *history) happened(event, table string) { h.did[event], h.did[event+" "+table] = true, true }

func tableOf(key string) string {
	if strings.HasPrefix(key, `{"id"`) {
		return "a"
	}
	return "b"
}

// membersStored follows the repairs and dismissals of a committed checkpoint.
func (m *model) membersStored(members map[string]checkpoint.Member) {
	for name, member := range members {
		table := strings.TrimPrefix(name, "s.")
		if r := member.Repair; r != nil && r.Request != m.repair[table] {
			m.repair[table], m.swept[table] = r.Request, 0
		}
		state, err := audit.ParseState(member.Audit)
		if m.check(err); !state.Kept.After(m.dismissed[table]) {
			continue
		}
		m.dismissed[table] = state.Kept
		_, extra := m.differences(table)
		for _, key := range extra {
			m.kept[key] = m.written[key].Before(state.Kept)
		}
	}
}

// consume checks a committed record and applies it.
func (m *model) consume(r kgo.Record) {
	var value struct {
		Op      string
		Source  struct{ Table string }
		Payload *struct{ Op string }
	}
	var wrapped struct{ Payload json.RawMessage }
	key := string(r.Key)
	if json.Unmarshal(r.Key, &wrapped) == nil && wrapped.Payload != nil {
		key = string(wrapped.Payload)
	}
	if r.Value != nil {
		m.check(json.Unmarshal(r.Value, &value))
	}
	if value.Payload != nil {
		value.Op = value.Payload.Op
	}
	commit, seq, read, err := checkpoint.ParseHeader(string(r.Headers[0].Value))
	m.check(err)
	at, repair := checkpoint.Cut{CommitLSN: commit, Changes: seq}, len(r.Headers) > 1 && r.Headers[1].Key == "repair"
	m.logf("    record %s %q in %d at %v, tombstone: %t, repair: %t", key, value.Op, r.Partition, at, r.Value == nil, repair)
	if m.onRecord != nil {
		m.onRecord(r, key, value.Op, commit, read)
	}
	switch {
	case value.Op == "t" && (read && !m.did["replace "+value.Source.Table] || m.options.Debezium != nil):
		m.fatalf("a truncate was sent")
	case value.Op == "t":
		for key, slots := range m.live {
			if _, here := slots[r.Partition]; here && strings.HasPrefix(key, `{"`+m.db.tables[value.Source.Table].key[0]) {
				delete(slots, r.Partition)
				delete(m.consumer, key)
			}
		}
	case r.Value != nil && value.Op != "d":
		if m.live[key] == nil {
			m.live[key] = map[int32]checkpoint.Cut{}
		}
		if read { // a gap may have removed the row before it was emitted
			at = checkpoint.Cut{CommitLSN: m.readAt[key+commit.String()] - 1}
		}
		m.live[key][r.Partition], m.consumer[key], m.written[key] = at, true, r.Timestamp
		delete(m.kept, key)
	default:
		if repair && (r.Value != nil || m.options.Unwrapped) {
			m.checkDelete(key, r.Partition, at, string(r.Headers[1].Value))
		}
		delete(m.live[key], r.Partition)
		delete(m.consumer, key)
	}
}

func (m *model) checkDelete(key string, partition int32, at checkpoint.Cut, reason string) {
	m.deletes++
	table := tableOf(key)
	// An approval is the operator's word that the keys may go.
	approved := m.did["approve "+table]
	if strings.Contains(key, strangerMark) {
		if !approved || m.with.has("others-visible") {
			m.fatalf("%s is deleted, but it is another connector's", key)
		}
		return
	}
	if asked := approved || reason == "request" || m.did["truncate "+table]; !asked {
		if m.swept[table]++; m.with.has("delete-limit") && m.swept[table] > deleteLimit {
			m.fatalf("a repair deletes %d keys of %s without approval", m.swept[table], table)
		}
		if m.kept[key] {
			m.fatalf("%s is deleted, but the operator has kept it", key)
		}
	}
	if _, live := m.live[key][partition]; !live {
		m.fatalf("%s is deleted, but it is not live in partition %d", key, partition)
	}
	for _, last := range m.live[key] {
		if !slices.ContainsFunc(m.removed[key], func(gone checkpoint.Cut) bool {
			later := gone.CommitLSN > last.CommitLSN || gone.CommitLSN == last.CommitLSN && gone.Changes > last.Changes
			return later && gone.CommitLSN <= at.CommitLSN
		}) {
			m.fatalf("%s is deleted, but its row has existed since %v", key, last)
		}
	}
}

// differences compares a consumer's copy with a table. It leaves out dead letters.
func (m *model) differences(table string) (missing, extra []string) {
	t, copied := m.db.tables[table], maps.Clone(m.consumer)
	for _, word := range t.rows {
		key := modelKey(t, word)
		if delete(copied, key); !m.consumer[key] && (table != "a" || !m.poisoned[word]) {
			missing = append(missing, key)
		}
	}
	return missing, slices.DeleteFunc(slices.Sorted(maps.Keys(copied)), func(key string) bool {
		return tableOf(key) != table
	})
}

// catchUp lets the connector work until it has nothing left to do.
func (m *model) catchUp() {
	for quiet, steps := 0, 0; quiet < 150; steps++ {
		idle := m.txn == len(m.db.wal) && m.tables.NextRequest() == int64(len(m.requests)) && m.tables.Finished()
		if m.work(); idle && m.polls > m.pollsAtRest+2 {
			quiet += 3
		} else if !idle {
			quiet, m.pollsAtRest = 0, m.polls
		}
		if steps > 50_000 {
			m.fatalf("the connector does not finish: %+v", m.load().Members)
		}
	}
}

// markCauses lists, by the first word of a mark's reason, the events and settings that can cause it.
var markCauses = map[string][]string{
	"cancelled": {"cancel"},
	"expired":   {"expire"},
	"unswept":   {"stranger", "aside"}, // the key of a neighbor that is set aside is not known
	"waiting":   {"reread-limit"},
	"deletes":   {"delete-limit", "dismiss", "stranger"},
	"dropped":   {"reread-limit", "cancel"}, // it stays until the re-read is done
}

// judge fails unless each table equals the consumer's copy, or has a warning with a cause. It returns the warnings.
func (m *model) judge() map[string]string {
	warnings := map[string]string{}
	for _, t := range m.db.sorted() {
		member := m.load().Members["s."+t.name]
		for _, mark := range member.Marks {
			kind, _, _ := strings.Cut(mark.Reason, ":")
			unfinished := m.did["cancel "+t.name] || m.with.has("reread-limit") // older marks stay then
			if !unfinished && !slices.ContainsFunc(markCauses[kind], func(c string) bool { return m.did[c] || m.with.has(c) }) {
				m.fatalf("%s has a warning without a cause: %s", t.name, mark.Text)
			}
			if !slices.Contains(m.state.Warnings.List(), mark.Text) {
				m.fatalf("the status lacks a warning of %s: %s", t.name, mark.Text)
			}
			warnings[t.name] += mark.Text
		}
		missing, extra := m.differences(t.name)
		if len(missing)+len(extra) > 0 && warnings[t.name] == "" && !m.accepted[t.name] {
			m.fatalf("%s has no warning, but consumers lack %v and still have %v", t.name, missing, extra)
		}
	}
	return warnings
}

// finish ends all faults. Then it does what the warnings advise, until none is left.
func (m *model) finish() {
	clear(m.aside)
	m.survey()
	for range 2 { // a pause may still wait behind a request
		m.control(checkpoint.ActionResume, "a")
		m.control(checkpoint.ActionResume, "b")
		m.catchUp()
	}
	for round, warnings := 0, m.judge(); len(warnings) > 0; round, warnings = round+1, m.judge() {
		if round == 5 {
			m.fatalf("the remedies have no effect: %v", warnings)
		}
		for _, table := range slices.Sorted(maps.Keys(warnings)) {
			switch text := warnings[table]; {
			case strings.Contains(text, "--approve") && !m.did["stranger"]:
				m.control(checkpoint.ActionApprove, table)
			case strings.Contains(text, "--replace") && !strings.Contains(text, "--approve") && round < 2:
				m.request(table, true)
			default:
				m.control(checkpoint.ActionDismiss, table)
			}
		}
		m.catchUp()
	}
	m.tables.Close()
}
