package anchor

import (
	"fmt"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/replication"
)

// Reach is how far back replay reaches once the anchor slot trails by its whole window.
type Reach struct {
	Seconds float64 `json:"seconds"`
	Rate    float64 `json:"wal_bytes_per_second"`
	// LimitedBy is the key, or the server's setting, that must be raised for more.
	LimitedBy string `json:"limited_by"`
}

// String returns r as the end of a sentence that begins "replay reaches back".
func (r Reach) String() string {
	return fmt.Sprintf("about %s at %s/s of WAL; for more, raise %s",
		wording.Duration(time.Duration(r.Seconds*float64(time.Second))), wording.Bytes(int64(r.Rate)), r.LimitedBy)
}

// Bytes returns by how much WAL the anchor slot may trail, and the setting that decides it.
func (o Retention) Bytes(wal replication.WALRetention) (n int64, limitedBy string) {
	n, limitedBy = o.WAL, "replay.retain-wal"
	if o.MaxRetained > 0 && o.MaxRetained/2 < n {
		n, limitedBy = o.MaxRetained/2, "source.max-retained-wal"
	}
	if wal.MaxKeep >= 0 && wal.MaxKeep/2 < n {
		n, limitedBy = wal.MaxKeep/2, "max_slot_wal_keep_size"
	}
	return n, limitedBy
}

// Reach returns the reach on a server that writes rate bytes of WAL per second.
func (o Retention) Reach(wal replication.WALRetention, rate float64) Reach {
	if n, limitedBy := o.Bytes(wal); rate*o.Time.Seconds() > float64(n) {
		return Reach{Seconds: float64(n) / rate, Rate: rate, LimitedBy: limitedBy}
	}
	return Reach{Seconds: o.Time.Seconds(), Rate: rate, LimitedBy: "replay.retain-time"}
}

// RateSince returns the bytes of WAL per second that the server has written since a position of the anchor slot.
func RateSince(a checkpoint.Anchor, wal replication.WALRetention) (rate float64, known bool) {
	elapsed := wal.Now.Sub(a.At)
	if a.LSN == 0 || a.LSN > wal.WALEnd || elapsed < time.Second {
		return 0, false
	}
	return float64(wal.WALEnd-a.LSN) / elapsed.Seconds(), true
}
