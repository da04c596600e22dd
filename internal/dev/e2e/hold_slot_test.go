package e2e

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestAHoldPagesAndEndsBeforeTheSlotIsLost(t *testing.T) {
	t.Parallel()
	r := startRenter(t, harness.Dedicated(), harness.Setting("max_slot_wal_keep_size", "64MB"))
	s := &eventShop{World: r.World, t: t, config: r.Config("topics: {create: false, partitions: 1}")}
	r.SetUp(s.config)
	s.command(0, "run --until-caught-up")
	_, err := kadm.NewClient(r.Kafka.Client(t)).DeleteTopic(t.Context(), r.Name+".public.orders")
	r.must(err)
	r.asApp("DELETE FROM orders; DELETE FROM outbox")
	s.start()
	metric := func(line string) {
		t.Helper()
		harness.WaitFor(t, line, longTimeout, func() (bool, error) { return strings.Contains(s.get("/metrics"), line), nil })
	}
	metric("walrelay_held_tables 1")
	metric("walrelay_dropping_tables 0")

	r.PG.Exec("SELECT pg_logical_emit_message(true, 'filler', repeat('x', 1 << 20)) FROM generate_series(1, 49)")
	s.running.WaitLog(longTimeout, exactMessage(logmsg.HoldEndsEarly))
	r.Kafka.WaitCommitted(t, r.Name+".public.outbox", 2)
	metric("walrelay_dropping_tables 1")
	metric("walrelay_held_tables 0")
}
