package router

import (
	"bytes"
	"errors"
	"testing"

	"github.com/walrelay/walrelay/internal/base/extras"
)

func TestEqualRowsGetDistinctStandInKeysUnlessConnectMustReadThem(t *testing.T) {
	eachRegistryFormat(t, func(t *testing.T, o Options, _ *fakeRegistry) {
		o.WholeRows = true
		rel := relationOf(t, "t", "id int", "v text")
		rel.Columns[0].Identity = false
		c := insertOf(rel, "1", "a")
		b := NewBatch(Limits{})
		for range 2 { // as before and after a restart
			if err := mustRouter(t, o, oneTopic{Name: "t", Compacted: true}).Route(c, b); err != nil || b.LastIsDeadLetter() {
				t.Fatal(err, contents(b))
			}
		}
		if key := b.bytes(b.records[0].key); bytes.Equal(key, b.bytes(b.records[1].key)) {
			t.Errorf("both records have the key %q", key)
		}
		o.Encoding.Connect = true
		err := mustRouter(t, o, oneTopic{Name: "t", Compacted: true}).Route(c, b)
		if !errors.Is(err, extras.ErrNoStandInKey) {
			t.Errorf("with Kafka Connect: %v", err)
		}
	})
}
