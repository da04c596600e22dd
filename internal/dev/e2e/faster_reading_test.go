package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// The connector takes each faster way of reading and its way back. A replay that uses neither sends the same records.
func TestStreamedTransactionsAndBacklogsGiveThePlainStreamsRecords(t *testing.T) {
	t.Parallel()
	u := startNewUser(t)
	kafka := harness.Kafka(t)
	name := kafka.Unique()
	u.dsn, u.broker = u.pg.DSN(), kafka.Brokers()[0]
	u.pg.Exec(`ALTER DATABASE ` + u.pg.Name + ` SET logical_decoding_work_mem = '64kB'`)
	configure := func(source string) {
		u.configure(name, ", tables: [public.orders]"+source, "", "topics: {partitions: 1}\nsnapshot: {mode: never}\nformat: {oversize: dead-letter}")
	}
	configure(", catch-up: {readers: 2}")
	first := harness.Start(t, nil, "run", "-c", filepath.Join(u.dir, "c.yaml"))
	waitAnchorSlot(t, u.pg, "walrelay_"+name)
	first.Term()
	first.Wait(harness.DefaultTimeout)
	from := u.pg.Value(`SELECT pg_current_wal_lsn()`)

	const rows = `INSERT INTO orders SELECT i, 'n' FROM generate_series($, $ + 999) i;`
	insert := func(first string) string { return strings.ReplaceAll(rows, "$", first) }
	u.pg.Exec(`BEGIN;` + insert("1000") + `SAVEPOINT s;` + insert("2000") + `ROLLBACK TO s;` + insert("3000") + `COMMIT`)
	u.pg.Exec(`BEGIN; SAVEPOINT s; SELECT pg_logical_emit_message(true, 'p', 'rolled back');` + insert("4000") +
		`ROLLBACK TO s;` + insert("5000") + `COMMIT`)
	u.sh(0, "walrelay run -c c.yaml --until-caught-up", "must be read again")

	// A pass begins only once the session streams, so the backlog must be more than the stream reads ahead.
	const backlog = `DO $$ BEGIN FOR i IN 1..600 LOOP
INSERT INTO orders SELECT %d + i * 10 + n, repeat('x', 500) FROM generate_series(0, 9) n; COMMIT; END LOOP; END $$`
	const eager = "export WALRELAY_TEST_CATCH_UP=262144; "
	u.pg.Exec(fmt.Sprintf(backlog, 10000))
	u.sh(0, eager+"walrelay run -c c.yaml --until-caught-up", "backlog read")
	replay := "walrelay replay -c c.yaml --from-lsn " + from + " --topic-prefix " + name
	u.sh(0, eager+replay+"early", "backlog read")

	// A huge row, which becomes a dead letter, ends a pass inside its transaction.
	u.pg.Exec(fmt.Sprintf(backlog, 20000))
	u.pg.Exec(`INSERT INTO orders VALUES (2, 'before'), (3, repeat('x', 33 << 20)), (4, 'after')`)
	u.sh(0, eager+"walrelay run -c c.yaml --until-caught-up", "cannot read the backlog faster")
	u.sh(0, eager+replay+"fast", "cannot read the backlog faster")
	configure(", catch-up: {readers: 0}, spool-limit: 0")
	u.sh(0, replay+"plain")

	want := kafka.Committed(t, name+"plain.public.orders")
	if len(want) != 15002 {
		t.Fatalf("the plain replay has %d records", len(want))
	}
	text := func(r *kgo.Record) string { return string(r.Key) + string(r.Value) }
	for _, prefix := range []string{name, name + "fast"} {
		got := kafka.Committed(t, prefix+".public.orders")
		if len(got) != len(want) {
			t.Fatalf("%s has %d records, want %d", prefix, len(got), len(want))
		}
		for i := range got {
			if text(got[i]) != text(want[i]) {
				t.Fatalf("record %d of %s is %s, want %s", i, prefix, text(got[i]), text(want[i]))
			}
		}
	}
}
