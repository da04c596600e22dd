package wiring

import (
	"encoding/json"
	"maps"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

type anyTopic struct{}

func (anyTopic) Lookup(name string) *router.Topic {
	return &router.Topic{Name: name, MaxMessageBytes: 1 << 20}
}

func TestEveryMemberOfTheEnvelopeCanBeAdded(t *testing.T) {
	value := func(o router.Options) (members map[string]any) {
		o.Tables, o.TableTopic = func(_, _ string) bool { return true }, func(_, _ string) string { return "t" }
		r, err := router.NewRouter(o, anyTopic{})
		if err != nil {
			t.Fatal(err)
		}
		b := router.NewBatch(router.Limits{})
		rel := &replication.Relation{Schema: `"lsn":1,}\`, Name: `"op`}
		txn := &replication.Transaction{XID: 7, CommitLSN: 9}
		if err := r.Route(&replication.Change{Op: replication.OpCreate, LSN: 8, Relation: rel, Txn: txn}, b); err != nil {
			t.Fatal(err)
		}
		b.Advance(b.Position(), true)
		if err := json.Unmarshal(b.Value(&b.Prefix()[0]), &members); err != nil {
			t.Fatal(err)
		}
		return members
	}
	for types, d := range map[string]*router.DebeziumOptions{config.TypesPlain: nil, config.TypesDebezium: {}} {
		want := value(router.Options{Debezium: d})
		maps.Copy(want, want["source"].(map[string]any))
		for _, name := range []string{"before", "after", "source", "transaction"} {
			delete(want, name)
		}
		all := addedFields(config.Format{Types: types}.AddableMembers(), "")
		if diff := cmp.Diff(want, value(router.Options{Debezium: d, Unwrapped: true, AddFields: all})); diff != "" {
			t.Errorf("%s (-envelope +added):\n%s", types, diff)
		}
	}
}
