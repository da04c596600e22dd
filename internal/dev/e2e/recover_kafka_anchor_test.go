package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// A running connector advances its anchor slot, and an operator takes time to read the plan.
//
//test:extended
func TestADeletedTopicIsFilledThoughTheAnchorMovesDuringTheQuestion(t *testing.T) {
	t.Parallel()
	c := newLostKafka(t, "delete", nil)
	c.deliver(2)
	c.deleteTopic(c.events)
	c.deliver(1)
	c.start()
	c.waitIncident("event-topic-deleted")

	pipe := filepath.Join(t.TempDir(), "answer")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	answer, err := os.OpenFile(pipe, os.O_RDWR, 0) // so that neither side waits for the other to open it
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Close()
	p := harness.StartProgram(t, "sh", nil, "-c", `exec "$0" recover --accept-kafka -c "$1" <"$2"`,
		harness.Binary(t), c.configFile(), pipe)
	harness.WaitFor(t, "the plan", longTimeout, func() (bool, error) {
		return strings.Contains(p.Stdout()+p.Stderr(), "What recover does") || !p.Running(), nil
	})
	c.pg.Exec("SELECT pg_replication_slot_advance($1, pg_current_wal_flush_lsn())", c.anchorName())
	if _, err := answer.WriteString("yes\n"); err != nil {
		t.Fatal(err)
	}
	if code := p.Wait(longTimeout); code != 0 {
		t.Fatalf("exit code %d:\n%s%s", code, p.Stdout(), p.Stderr())
	}
	c.wantEvents(5, 3, 4)
	conn := c.session()
	harness.WaitFor(t, "the end of the temporary slots", longTimeout, func() (bool, error) {
		const query = "SELECT NOT EXISTS (SELECT FROM pg_replication_slots WHERE temporary AND database = current_database())"
		var gone bool
		err := conn.QueryRow(t.Context(), query).Scan(&gone)
		return gone, err
	})
}
