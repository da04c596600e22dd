package snapshot

import (
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
)

func TestOnlyAReadThatHasBegunIsLoggedAsRead(t *testing.T) {
	for _, began := range []time.Time{{}, time.Unix(5, 0)} {
		m := NewMerger(Options{Readers: 1}, 1)
		var log strings.Builder
		gauge := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "tables"}, []string{"state"})
		r := NewReporter(m, gauge, func(*Status) {}, zerolog.New(&log))
		m.Add(Table{OID: 1}, checkpoint.TableProgress{State: checkpoint.TableWaiting})
		r.Reading(time.Unix(1, 0))
		m.Add(Table{OID: 1}, checkpoint.TableProgress{State: checkpoint.TableDone, Began: began})
		r.Idle(time.Unix(10, 0))
		if strings.Contains(log.String(), logmsg.TableRead) == began.IsZero() {
			t.Errorf("began at %s, log:\n%s", began, &log)
		}
	}
}
