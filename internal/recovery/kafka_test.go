package recovery

import (
	"context"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

func TestWithoutTheACLsOfAReplayTheOperatorMayStopTheConnector(t *testing.T) {
	p := &Plan{s: &session{kafka: &connector.Kafka{}}}
	p.o.Beside = &Beside{CheckRights: func(context.Context, *kafka.Client) error {
		return advise.With(&checkpoint.Refusal{What: "the replay is not authorized"}, "grant the ACLs")
	}}
	err := p.fenceBeside(t.Context())
	for _, want := range []string{"beside a running connector", "not authorized", "grant the ACLs", "or stop the connector"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the refusal lacks %q: %v", want, err)
		}
	}
}

func TestThePlanForNewTopicsPromisesOnlyTheDeletesThatAreSent(t *testing.T) {
	tables := []snapshot.Published{{Schema: "public", Name: "orders"}}
	const sweep, stream, none = "It deletes the keys", "must rebuild its copy", "no deletes"
	for _, c := range []struct {
		skip []replication.Op
		bare []snapshot.Published
		want string
	}{
		{want: sweep},
		{skip: []replication.Op{replication.OpUpdate}, want: sweep},
		{skip: []replication.Op{replication.OpTruncate}, want: none},
		{skip: []replication.Op{replication.OpDelete}, want: none},
		{skip: []replication.Op{replication.OpDelete}, bare: tables, want: none},
		{bare: tables, want: stream},
	} {
		s := &session{topics: &newTopics{isNew: true, tables: tables, bare: c.bare}}
		s.o.Router.Skip = c.skip
		plan := strings.Join(s.tableSteps(), "\n")
		for _, text := range []string{sweep, stream, none} {
			if strings.Contains(plan, text) != (text == c.want) {
				t.Errorf("with source.skip %v and %d empty topics, the plan is:\n%s", c.skip, len(c.bare), plan)
			}
		}
	}
}
