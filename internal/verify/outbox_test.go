package verify

import (
	"testing"
	"time"

	"github.com/walrelay/walrelay/internal/outbox"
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

// TestADeadLetterIsOfItsRow compares names and ids as they are, however JSON has them.
func TestADeadLetterIsOfItsRow(t *testing.T) {
	table, id, err := quoted("shop & co.outbox", "event<id>")
	if err != nil {
		t.Fatal(err)
	}
	e := &events{dead: map[string]bool{}}
	for _, letter := range []string{
		`{"table":"shop & co.outbox","row":{"event<id>":"7"}}`,
		`{"table":"shop & co.outbox","row":{"event<id>":"a\"b\\\u0001"}}`,
		`{"table":"shop & co.outbox","row":{"event<id>":null}}`,
		`{"table":"public.t","row":{"event<id>":"8"}}`,
	} {
		e.addDeadLetter([]byte(letter), table, id)
	}
	if len(e.dead) != 2 || !e.dead["7"] || !e.dead["a\"b\\\x01"] {
		t.Errorf("%v", e.dead)
	}
}
