package router

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// The expected layouts are those of Debezium 3.7.1's ExtractNewRecordState.
func TestAddedFieldsAndHeaders(t *testing.T) {
	const (
		value = `value {"schema":{"type":"struct","fields":[{"type":"int32","optional":false,"field":"id"},` +
			`{"type":"string","optional":true,"field":"__deleted"},{"type":"string","optional":true,"field":"__op"},` +
			`{"type":"string","optional":true,"field":"__t"},{"type":"int64","optional":true,"field":"__x"}],` +
			`"optional":false,"name":"shop.public.t_.Value"},` +
			`"payload":{"id":%d,"__deleted":"%t","__op":"%s","__t":"t\"","__x":null}}`
		others = "    __t: t\"\n    __x: (null)\n"
	)
	o := testOptions()
	o.TableTopic = func(_, _ string) string { return "shop.public.t_" }
	o.Debezium, o.Unwrapped = &DebeziumOptions{Schemas: true}, true
	o.AddFields = []AddedField{{"op", "__op"}, {"table", "__t"}, {"xmin", "__x"}}
	o.AddHeaders = o.AddFields
	moved := insertOf(relationOf(t, `t"`, "id int"), "2")
	moved.Op, moved.Old, moved.OldIsKey = replication.OpUpdate, rowOf("1"), true
	for rewrite, want := range map[bool][][2]string{
		false: {{"value (null)", "__op: d\n" + others}, {`{"id":2,"__op":"c",`, "__op: c\n" + others}},
		true: {
			{fmt.Sprintf(value, 1, true, "d"), "__op: d\n" + others}, {"value (null)", "__op: d\n"},
			{fmt.Sprintf(value, 2, false, "c"), "__op: c\n" + others},
		},
	} {
		o.DeletedField, o.RewriteDeletes = rewrite, rewrite
		r, b := mustRouter(t, o, newFixedTopics()), NewBatch(Limits{})
		if err := r.Route(moved, b); err != nil || b.Records() != len(want) {
			t.Fatal(err, contents(b))
		}
		for i, w := range want {
			if got := describeRecord(b, i); !strings.Contains(got, w[0]) || !strings.HasSuffix(got, w[1]) {
				t.Errorf("got %swant %s", got, w)
			}
		}
		if _, err := r.Check(relationOf(t, "t", "__op int"), false); !checkpoint.IsRefusal(err) {
			t.Errorf("a column named like an added field: %v, want a refusal", err)
		}
	}
}

func TestAnAddedFieldHasTheContextOfItsOwnTransaction(t *testing.T) {
	for _, debezium := range []*DebeziumOptions{nil, {Schemas: true}} {
		o := testOptions()
		o.Debezium, o.Unwrapped, o.ContextPrefix = debezium, true, "ctx"
		o.AddFields = []AddedField{{"context.op", "__context_op"}}
		r, rel := mustRouter(t, o, newFixedTopics()), relationOf(t, "t", "id int")
		for _, step := range []struct {
			commit        checkpoint.LSN
			context, want string
		}{
			{100, "", "null"}, {100, `{"op":"a\"}\n"}`, `"a\"}\n"`}, {100, `{"other":"x"}`, "null"},
			{100, `{"op":""}`, `""`}, {200, "", "null"},
		} {
			c, b := insertOf(rel, "1"), NewBatch(Limits{})
			c.Txn = &replication.Transaction{CommitLSN: step.commit}
			if step.context != "" {
				message := replication.Message{Prefix: "ctx", Transactional: true, Content: []byte(step.context)}
				r.Observe(&replication.Change{Op: replication.OpMessage, Txn: c.Txn, Message: message})
			}
			if err := r.Route(c, b); err != nil {
				t.Fatal(err)
			}
			if got := describeRecord(b, 0); !strings.Contains(got, `{"id":1,"__context_op":`+step.want+"}") {
				t.Errorf("%+v: got %s", step, got)
			}
		}
	}
}
