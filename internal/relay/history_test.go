package relay

import (
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

func TestWhatIsSentAgainHasToBeWhatWasDelivered(t *testing.T) {
	at := time.Date(2026, 12, 2, 12, 0, 0, 0, time.UTC)
	last := checkpoint.Position{LSN: 0x280, CommitLSN: 0x1F0, CommitTime: at}
	txn := func(commit checkpoint.LSN, after time.Duration) any {
		return &replication.Transaction{CommitLSN: commit, CommitTime: at.Add(after)}
	}
	for _, tt := range []struct {
		name    string
		slot    checkpoint.LSN
		sent    []any // transactions, and LSNs that everything is sent up to
		refused bool
	}{
		{"the same", 0x100, []any{txn(0x110, -time.Second), checkpoint.LSN(0x120), txn(0x1F0, 0), txn(0x300, time.Second)}, false},
		{"the same, beside a clock that was set back", 0x100, []any{txn(0x110, time.Hour), txn(0x1F0, 0), txn(0x300, 0)}, false},
		{"another one at its place", 0x100, []any{txn(0x1F0, time.Second)}, true},
		{"later ones before its place, and one behind it", 0x100, []any{txn(0x110, -time.Second), txn(0x150, time.Second), txn(0x300, 2*time.Second)}, true},
		{"later ones before its place, and nothing behind it", 0x100, []any{txn(0x150, time.Second), checkpoint.LSN(0x1F0), checkpoint.LSN(0x1F8)}, true},
		{"not there, and nothing against it", 0x100, []any{txn(0x110, -time.Second), txn(0x300, time.Second)}, false},
		{"not there, beside one of nearly the same time", 0x100, []any{txn(0x1E0, clockSlack), txn(0x300, time.Second)}, false},
		{"the same, and one where the stream was idle", 0x100, []any{txn(0x1F0, 0), checkpoint.LSN(0x200), txn(0x240, time.Hour)}, true},
		{"only one where the stream was idle", 0x210, []any{checkpoint.LSN(0x220), txn(0x278, time.Hour)}, true},
		{"one that begins at the position", 0x210, []any{txn(0x280, time.Hour)}, false},
		{"not sent again", 0x1F8, []any{txn(0x1F0, time.Second), txn(0x300, 0)}, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			h, refused := newHistory(checkpoint.Checkpoint{Position: last}, tt.slot, resendsLess, time.Time{}), false
			for _, sent := range tt.sent {
				if h == nil {
					break
				}
				var over bool
				var err error
				switch sent := sent.(type) {
				case *replication.Transaction:
					if over, err = h.begins(sent); !over && err == nil {
						err = h.changes(&replication.Change{Txn: sent, Relation: &replication.Relation{OID: 1}})
					}
				case checkpoint.LSN:
					over, err = h.reached(sent)
				}
				if err != nil && !checkpoint.IsRefusal(err) {
					t.Fatal(err)
				}
				refused = refused || err != nil
				if over {
					h = nil
				}
			}
			if refused != tt.refused {
				t.Errorf("refused %t, want %t", refused, tt.refused)
			}
		})
	}
	h := newHistory(checkpoint.Checkpoint{Position: last}, 0x100, resendsSame, time.Time{})
	if _, err := h.begins(&replication.Transaction{CommitLSN: 0x110, CommitTime: at.Add(-time.Hour)}); err != nil {
		t.Fatal(err)
	}
	if _, err := h.reached(0x200); !checkpoint.IsRefusal(err) {
		t.Errorf("the same publications lack the last transaction, beside a clock that went back: %v", err)
	}
	if h := newHistory(checkpoint.Checkpoint{Position: checkpoint.Beginning(0x200)}, 0x100, resendsSame, time.Time{}); h != nil {
		t.Error("a beginning has nothing to be compared")
	}
	if h := newHistory(checkpoint.Checkpoint{Position: last}, 0x1F8, resendsMore, time.Time{}); h != nil {
		t.Error("another publication may have transactions in the idle range")
	}
}

func TestAMissingTransactionAloneIsARestoreOnlyAfterARestartOfTheServer(t *testing.T) {
	at := time.Date(2026, 12, 2, 12, 0, 0, 0, time.UTC)
	cp := checkpoint.Checkpoint{Position: checkpoint.Position{LSN: 0x280, CommitLSN: 0x1F0, CommitTime: at}}
	for _, tt := range []struct {
		stream  resends
		started time.Duration
		refused bool
	}{{resendsSame, time.Hour, true}, {resendsSame, -time.Hour, false}, {resendsLess, time.Hour, false}} {
		_, err := newHistory(cp, 0x100, tt.stream, at.Add(tt.started)).reached(0x300)
		if checkpoint.IsRefusal(err) != tt.refused {
			t.Errorf("%+v: %v", tt, err)
		}
	}
}

// Only one of two walsenders may send a transaction that was open while a table joined or left the publication.
func TestOnlyATableThatLosesNothingIsNoSignOfARestore(t *testing.T) {
	cp := checkpoint.Checkpoint{
		Position: checkpoint.Position{LSN: 900, CommitLSN: 100},
		Tables:   map[uint32]checkpoint.TableProgress{4: {State: checkpoint.TableWaiting}},
		Members: map[string]checkpoint.Member{
			"steady": {OID: 1, Since: 50}, "left": {OID: 2, Left: &checkpoint.CatalogPoll{LSN: 300}},
			"joined": {OID: 3, Since: 300}, "waiting": {OID: 4}, "read again": {OID: 5, ReadAt: 300},
			"old name": {OID: 1, Left: &checkpoint.CatalogPoll{LSN: 40}},
		},
	}
	for oid := uint32(1); oid <= 6; oid++ {
		c := &replication.Change{LSN: 200, Txn: &replication.Transaction{CommitLSN: 400}, Relation: &replication.Relation{OID: oid}}
		if err := newHistory(cp, 110, resendsSame, time.Time{}).changes(c); checkpoint.IsRefusal(err) != (oid != 2 && oid != 4) {
			t.Errorf("table %d: %v", oid, err)
		}
	}
}
