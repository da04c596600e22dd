package tail

import (
	"bytes"
	"encoding/json"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/kafka/fold"
)

// timeLayout is a form that replay --from-time takes. It cuts off the microseconds, so that includes the record.
const timeLayout = "2006-01-02T15:04:05.000Z07:00"

// SentPrefix marks the time of a record that has no commit time. A replay from then on would miss the record.
const SentPrefix = "sent:"

// shownTime returns a record's commit time, or else the time when it was sent.
func shownTime(r *kgo.Record) string {
	if at, ok := commitTime(r); ok {
		return at.Format(timeLayout)
	}
	return SentPrefix + r.Timestamp.Format(timeLayout)
}

// commitTime returns the time from a change's envelope, or from what format.add-fields or add-headers has added.
func commitTime(r *kgo.Record) (time.Time, bool) {
	if bytes.HasSuffix(position(r), []byte("-snapshot")) { // its ts_ms is the time of the read
		return time.Time{}, false
	}
	e := payload(r.Value)
	candidates := [][]byte{e["__source_ts_ms"], fold.Header(r, "__source_ts_ms"), e["__ts_ms"], fold.Header(r, "__ts_ms")}
	if _, source := members(e["source"]); source["connector"] != nil {
		candidates = [][]byte{source["ts_ms"], e["ts_ms"]}
	}
	for _, text := range candidates {
		if ms, err := strconv.ParseInt(string(text), 10, 64); err == nil {
			return time.UnixMilli(ms), true
		}
	}
	return time.Time{}, false
}

// payload returns the members of a value, without the wrapper of format.debezium.schemas-enable.
func payload(value []byte) map[string]json.RawMessage {
	_, e := members(value)
	if e["schema"] != nil {
		_, e = members(e["payload"])
	}
	return e
}
