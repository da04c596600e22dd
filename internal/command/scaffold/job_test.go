package scaffold

import (
	"testing"

	"github.com/walrelay/walrelay/internal/config"
)

func TestEachJobHasItsPaceExceptUnderDev(t *testing.T) {
	for job, want := range map[string]string{"": "5ms", ForEvents: "5ms", ForTables: "250ms", ForWarehouse: "1s"} {
		d := draftFor(job)
		d.Outbox = []string{"public.outbox"}
		if c := parseFile(t, string(d.YAML())); c.Batch.MaxDelay.String() != want || c.BatchSet {
			t.Errorf("%q: max-delay is %s, want %s; batches cannot grow: %t", job, c.Batch.MaxDelay, want, c.BatchSet)
		}
		_, c, err := config.Portable(d.YAML(), nil, map[string]string{"source.dsn": d.DSN, "kafka.brokers": d.Brokers[0]})
		if err != nil || c.Batch != config.Default().Batch {
			t.Errorf("%q under dev: %+v, %v", job, c.Batch, err)
		}
	}
}
