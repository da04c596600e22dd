package verify

import (
	"fmt"
	"slices"
	"testing"

	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

func (b *bed) wantAtMostEntries(limit int) {
	b.t.Helper()
	if b.s.latest.bytes > maxHeld {
		b.t.Errorf("%d bytes are held", b.s.latest.bytes)
	}
	if err := b.s.spillHeld(); err != nil {
		b.t.Fatal(err)
	}
	entries := 0
	for _, part := range b.topic.Parts {
		entries += part.Entries
	}
	if entries > limit {
		b.t.Errorf("%d records are compared, want at most %d", entries, limit)
	}
}

func TestAnAuditKeepsFewRecordsOfABusyRow(t *testing.T) {
	const key = `{"id":1}`
	for row, want := range map[string][]string{`{"n":999,"big":990}`: nil, `{"n":999,"big":980}`: {"differing big"}} {
		found, _ := audited(t, audit.Task{To: tablestate.AuditSlots}, topicLoss{}, func(b *bed) {
			for n := range 1000 {
				after := fmt.Sprintf(`{"n":%d}`, n)
				if n%10 == 0 {
					after = fmt.Sprintf(`{"n":%d,"big":%[1]d}`, n)
				}
				b.record(fmt.Sprint("10-", n), key, value("u", after, 50))
			}
			b.row(key, row)
			b.wantAtMostEntries(2)
		})
		if !slices.Equal(found, want) {
			t.Errorf("found %q in %s", found, row)
		}
	}
}

func TestAnAuditKeepsFewRecordsOfARowThatIsReadAgainAndAgain(t *testing.T) {
	const key = `{"id":1}`
	found, _ := audited(t, audit.Task{To: tablestate.AuditSlots}, topicLoss{}, func(b *bed) {
		for n := range 1000 {
			b.record("10-snapshot", key, value("r", fmt.Sprintf(`{"n":%d}`, n), 50))
		}
		b.row(key, `{"n":998}`)
		b.wantAtMostEntries(2)
	})
	if !slices.Equal(found, []string{"differing n"}) {
		t.Errorf("found %q", found)
	}
}

func TestAnAuditKeepsOneRecordOfADeletedKey(t *testing.T) {
	const jobs = maxHeld / heldSize
	found, _ := audited(t, audit.Task{To: tablestate.AuditSlots}, topicLoss{}, func(b *bed) {
		for id := range jobs {
			key := fmt.Sprintf(`{"id":%d}`, id)
			b.record("10-0", key, value("c", key, 50))
			if id > 0 {
				b.record("10-1", key, value("d", key, 50))
			}
		}
		b.wantAtMostEntries(jobs + 2)
	})
	if !slices.Equal(found, []string{"extra"}) {
		t.Errorf("found %q", found)
	}
}

func TestAnAuditKeepsTheValuesOfAKeyThatIsUsedAgain(t *testing.T) {
	const one, two = `{"id":1}`, `{"id":2}`
	found, _ := audited(t, audit.Task{To: tablestate.AuditSlots}, topicLoss{}, func(b *bed) {
		b.record("10-0", one, value("c", `{"id":1,"big":"a"}`, 50))
		b.record("11-0", one, value("d", one, 51))
		b.record("11-0", two, value("c", two, 51), moved(one))
		b.record("12-0", one, value("c", `{"id":1,"big":"b"}`, 52))
		b.row(one, `{"id":1,"big":"b"}`)
		b.row(two, `{"id":2,"big":"a"}`)
	})
	if len(found) > 0 {
		t.Errorf("found %q", found)
	}
}
