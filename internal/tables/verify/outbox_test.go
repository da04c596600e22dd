package verify

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/replication"
)

// TestWhichRowsMayBeFromBeforeTheFirstStart holds marks of each type against a snapshot that
// began at noon.
func TestWhichRowsMayBeFromBeforeTheFirstStart(t *testing.T) {
	const null = ""
	noon := time.Date(2026, 6, 1, 12, 0, 0, 0, time.UTC)
	sent := []string{"SENT", "SKIPPED"}
	for name, c := range map[string]struct {
		values  []string // that count as published; nil for a timestamp
		noMark  bool
		setting string
		unread  bool // no snapshot has read the table
		mark    string
		want    bool
	}{
		"marked before":                 {mark: "2026-06-01 11:59:59.999999+00", want: true},
		"marked since":                  {mark: "2026-06-01 12:00:00.5+00"},
		"not marked":                    {mark: null},
		"marked before, without a zone": {mark: "2026-06-01 11:59:59", want: true},
		"marked since, without a zone":  {mark: "2026-06-01 12:00:00.5"},
		"at no time":                    {mark: "infinity", want: true},
		"before Christ":                 {mark: "0044-03-15 12:00:00 BC", want: true},
		"marked since, of no snapshot":  {mark: "2026-06-01 12:00:00.5", unread: true, want: true},
		"all are sent":                  {mark: "2026-06-01 11:00:00+00", setting: "all"},
		"none is sent":                  {mark: null, setting: "none", want: true},
		"the value":                     {values: sent, mark: "SENT", want: true},
		"a further value":               {values: sent, mark: "SKIPPED", want: true},
		"another value":                 {values: sent, mark: "sent"},
		"no value":                      {values: sent, mark: null},
		"no mark":                       {noMark: true, mark: "SENT"},
	} {
		t.Run(name, func(t *testing.T) {
			tuple := replication.Tuple{{Kind: replication.ValueNull}}
			if c.mark != null {
				tuple[0] = replication.Value{Kind: replication.ValueText, Text: []byte(c.mark)}
			}
			e := &events{setting: c.setting, began: noon, table: outbox.Table{Values: c.values}}
			if c.unread {
				e.began = time.Time{}
			}
			if c.noMark {
				e.mark = -1
			}
			if got := e.mayBeOlder(tuple); got != c.want {
				t.Errorf("it may be older: %t, want %t", got, c.want)
			}
		})
	}
}

// startsAt is a topic of one partition that begins at an offset.
type startsAt struct {
	sweep.Topics
	offset int64
}

func (s startsAt) List(_ context.Context, topics ...string) (start, end map[string]fold.Offsets, _ error) {
	return map[string]fold.Offsets{topics[0]: {0: s.offset}}, nil, nil
}

func TestAnExpiredEventIsNotMissingOnceRetentionIsTurnedOff(t *testing.T) {
	forever := func(context.Context, string) (map[string]string, error) {
		return map[string]string{"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}, nil
	}
	for start, want := range []bool{false, true} {
		c := &tablePass{run: &run{paced: &pacedTopics{Topics: startsAt{offset: int64(start)}, config: forever}}}
		c.audit, c.known = &auditPass{round: &round{}, ctx: t.Context()}, &checkpoint.Checkpoint{}
		c.audit.outbox.loss = map[string]topicLoss{}
		if got, err := c.mayLackEvent("events", nil, false); got != want || err != nil {
			t.Errorf("from offset %d: a row may lack its event: %t, %v", start, got, err)
		}
	}
}

// An update or a rewrite gives old rows a new xmin.
func TestARepairSendsNoKeptRowForItsXminAlone(t *testing.T) {
	for _, tc := range []struct{ repair, serial, cut, mayLack bool }{
		{repair: true, cut: true, mayLack: true},
		{repair: true, cut: true, serial: true},
		{repair: true},
		{cut: true},
	} {
		c := &tablePass{run: &run{}, events: events{mark: -1}}
		c.audit = &auditPass{round: &round{}}
		c.audit.task.Repair = tc.repair
		c.audit.outbox = outboxWindow{time.Now(), tc.serial, map[string]topicLoss{"events": {cut: tc.cut}}}
		if got, err := c.mayLackEvent("events", nil, false); got != tc.mayLack || err != nil {
			t.Errorf("%+v: a row may lack its event: %t, %v", tc, got, err)
		}
	}
}

func TestTheNotesOfARepairFitExpiredEvents(t *testing.T) {
	expired := func() *Report { return &Report{Tables: []TableReport{{Table: "ev", Kind: KindOutbox, Missing: 3}}} }
	r := expired()
	r.Repairable(2, true)
	if notes := strings.Join(r.Tables[0].Notes, "; "); !strings.Contains(notes, "repair-limit") ||
		strings.Contains(notes, "--replace") { // would send every event again
		t.Errorf("above the limit: %q", notes)
	}
	r = expired()
	r.Repaired(expired())
	if notes := strings.Join(r.Tables[0].Notes, "; "); !strings.Contains(notes, "retention") {
		t.Errorf("after a repair that sent nothing: %q", notes)
	}
}
