//go:build debezium

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestDebeziumIsTakenOverUnderAKafkaJSConsumer(t *testing.T) {
	t.Parallel()
	h := newLiveHandover(t, false)
	consumer := h.startKafkaJS()
	h.waitConsumed(consumer)

	h.worker.Stop()
	h.noteRepeats(h.migrate(0, "took over"))
	before := len(h.changes())
	relay := h.start("run")
	harness.WaitFor(t, "records of walrelay", harness.DefaultTimeout, func() (bool, error) {
		return len(h.changes()) > before, nil
	})
	relay.Kill()
	h.catchUp()
	h.waitConsumed(consumer)

	h.migrate(0, "wrote the offset", "--back")
	h.startWorker()
	h.waitStored()
	h.stop()
	h.waitConsumed(consumer)

	h.worker.Stop()
	h.noteRepeats(h.migrate(0, "took over"))
	h.finish()
	if extra := h.waitConsumed(consumer); extra != 0 {
		t.Errorf("KafkaJS got %d records that are aborted or repeated", extra)
	}
}

func (h *liveHandover) startKafkaJS() *pgserver.Child {
	h.must(os.CopyFS(h.dir, os.DirFS("testdata/kafkajs")))
	if out, err := exec.Command("npm", "install", "--ignore-scripts", "--no-audit", "--prefix", h.dir).CombinedOutput(); err != nil {
		h.Fatalf("install KafkaJS, which needs Node.js and npm: %v\n%s", err, out)
	}
	out, err := os.Create(h.path("consumed"))
	h.must(err)
	defer out.Close() // the consumer has a descriptor of its own
	cmd := exec.Command("node", h.path("consumer.js"), strings.Join(h.kafka.Brokers(), ","), h.name+".public.t")
	cmd.Stdout, cmd.Stderr = out, os.Stderr
	p, err := pgserver.StartChild(cmd, pgserver.ChildUser{}, syscall.SIGKILL)
	h.must(err)
	h.Cleanup(func() { h.must(p.End(syscall.SIGKILL, time.Minute)) })
	return p
}

// waitConsumed waits until the consumer has every record that is committed now. It returns how many more it has.
func (h *liveHandover) waitConsumed(consumer *pgserver.Child) (extra int) {
	want := h.kafka.Committed(h, h.name+".public.t")
	harness.WaitFor(h, "KafkaJS to read the topic", 3*time.Minute, func() (bool, error) {
		if consumer.WaitTimeout(100 * time.Millisecond) {
			h.Fatal("KafkaJS has crashed")
		}
		got := slices.Sorted(strings.FieldsSeq(h.read("consumed")))
		for _, r := range want {
			if _, found := slices.BinarySearch(got, fmt.Sprint(r.Partition, "/", r.Offset)); !found {
				return false, nil
			}
		}
		extra = len(got) - len(want)
		return true, nil
	})
	return extra
}
