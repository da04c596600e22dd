package anchor

import (
	"testing"
	"time"

	"github.com/walrelay/walrelay/replication"
)

func TestTheReachNamesTheSettingThatLimitsIt(t *testing.T) {
	for want, c := range map[string]struct{ rate, maxRetained, maxKeep int64 }{
		"about 6.0 h at 0 B/s of WAL; for more, raise replay.retain-time":        {0, 0, -1},
		"about 64 s at 16 MiB/s of WAL; for more, raise replay.retain-wal":       {16 << 20, 4 << 30, 4 << 30},
		"about 32 s at 16 MiB/s of WAL; for more, raise source.max-retained-wal": {16 << 20, 1 << 30, -1},
		"about 16 s at 16 MiB/s of WAL; for more, raise max_slot_wal_keep_size":  {16 << 20, 1 << 30, 1 << 29},
	} {
		o := Retention{WAL: 1 << 30, Time: 6 * time.Hour, MaxRetained: c.maxRetained}
		if got := o.Reach(replication.WALRetention{MaxKeep: c.maxKeep}, float64(c.rate)).String(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestTheAnchorLetsGoBeforeTheServerRunsShortOfRoom(t *testing.T) {
	a := &Keeper{o: Options{Retention: Retention{WAL: 1000, Time: time.Hour, MaxRetained: 5000}}, existed: true}
	live := replication.Slot{RestartLSN: 9000}
	for _, tt := range []struct {
		name  string
		slot  replication.Slot
		found bool
		keep  int64
		goes  bool
	}{
		{"there and small", replication.Slot{RestartLSN: 8000}, true, -1, false},
		{"dropped", replication.Slot{}, false, -1, true},
		{"lost", replication.Slot{RestartLSN: 8000, WALStatus: "lost"}, true, -1, true},
		{"above source.max-retained-wal", replication.Slot{RestartLSN: 4000}, true, -1, true},
		{"near max_slot_wal_keep_size", replication.Slot{RestartLSN: 7000}, true, 3900, true},
		{"in use", replication.Slot{RestartLSN: 4000, Active: true}, true, 100, false},
		{"where the stream itself keeps as much", replication.Slot{RestartLSN: 9000}, true, 100, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			why := a.recreateReason(tt.slot, tt.found, live, replication.WALRetention{WALEnd: 10000, MaxKeep: tt.keep})
			if (why != "") != tt.goes {
				t.Errorf("lets go: %q, want %t", why, tt.goes)
			}
		})
	}
}
