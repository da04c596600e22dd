//go:build year

package year

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// erasedAddress is in one row of subscriptions, a table that changes slowly.
const erasedAddress = "erase-me@example.org"

func (s *shop) eraseCustomer() {
	if !s.keepsAddress() {
		s.t.Fatal("the topic lacks the address before it is erased")
	}
	s.SQL("DELETE FROM subscriptions WHERE note = '" + erasedAddress + "';")
	s.erased = time.Now()
}

func (s *shop) keepsAddress() bool {
	records := s.readAnew(s.topic("subscriptions"), s.warehouseTopic("subscriptions"))
	return slices.ContainsFunc(records, func(r *kgo.Record) bool {
		return bytes.Contains(r.Value, []byte(erasedAddress))
	})
}

// judgeErasure runs each month. It writes one row, because Kafka does not compact the end of an idle partition.
func (s *shop) judgeErasure() {
	s.SQL("UPDATE subscriptions SET rev = rev + 1 WHERE id = 2;")
	if age := time.Since(s.erased); age > 6**week && s.keepsAddress() {
		s.report.fault(leaks, 1, "Kafka has the erased address after %d weeks", age / *week)
	}
}

// oversizeRow writes a value that no record can hold. The row's other changes must arrive all the same.
func (s *shop) oversizeRow() {
	s.relay.expect("public.documents")
	s.warehouse.expect("public.documents")
	s.SQL(`INSERT INTO documents (id, body) SELECT -1, string_agg(md5(random()::text), '') FROM generate_series(1, 41000);
		UPDATE documents SET rev = rev + 1 WHERE id = -1; UPDATE documents SET rev = rev + 1, note = 'oversized' WHERE id = -1;`)
	s.relay.awaitCall()
	s.warehouse.awaitCall()
	arrived := func(r *kgo.Record) bool { return bytes.Contains(r.Value, []byte("oversized")) }
	if !eventually(func() bool { return slices.ContainsFunc(s.consumer.changesOf(s.topic("documents")), arrived) }) {
		s.report.fault(wrongRows, 1, "the update of an oversized row does not arrive")
	}
	s.SQL("UPDATE documents SET rev = rev + 1, body = 'moved to a file' WHERE id = -1;")
}

// rereadLimit is above the rows of each table. It is scaled down like the week, so that a topic can exceed it.
const rereadLimit = 4000

// workQueue gives a small table a topic that is longer than the limit, and then needs a repair of that table.
func (s *shop) workQueue() {
	for range 10 {
		s.SQL(fmt.Sprintf(`INSERT INTO notifications (note) SELECT 'job' FROM generate_series(1, %d);
			BEGIN; LOCK notifications IN EXCLUSIVE MODE; DELETE FROM notifications WHERE note = 'job'; COMMIT;`,
			rereadLimit/20))
	}
	s.SQL("ALTER TABLE notifications ADD priority int NOT NULL DEFAULT 3;")
}

// backfillAndDrop moves a column's values. The column is gone before walrelay can look up the rows' large values.
func (s *shop) backfillAndDrop() {
	s.relay.tolerate("documents_label does not exist") // the log names the cause
	s.warehouse.tolerate("documents_label does not exist")
	s.SQL(`BEGIN; ALTER TABLE documents ADD caption text;
		UPDATE documents SET caption = documents_label, rev = rev + 1;
		ALTER TABLE documents DROP documents_label; COMMIT;`)
}
