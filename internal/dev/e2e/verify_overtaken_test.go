package e2e

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

//test:extended
func TestVerifyReadsAgainIfRetentionOvertakesIt(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, threeRows)
	b.disableAudit()
	if b.kafka.IsReal() {
		t.Skip("only kfake can fail one fetch; make year meets real retention")
	}
	p := b.stream()
	expired := kfake.Fault{Keys: []kmsg.Key{kmsg.Fetch}, Topic: b.topic("t"), Err: kerr.OffsetOutOfRange}
	once := b.kafka.Fake().Fault(expired)
	if _, code, said := b.verify(p); code != 0 || once.Hits() != 1 {
		t.Fatalf("after %d failed fetches: exit code %d: %s", once.Hits(), code, said)
	}
	expired.Count = -1
	b.kafka.Fake().Fault(expired)
	if _, code, said := b.verify(p); code != 4 || !strings.Contains(said, "retention kept removing") {
		t.Fatalf("if every fetch fails: exit code %d: %s", code, said)
	}
}
