package recovery

import (
	"context"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/advise"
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

func TestThePlanForNewTopicsPromisesNoDeletesThatAreSkipped(t *testing.T) {
	for _, skip := range [][]replication.Op{nil, {replication.OpUpdate}, {replication.OpDelete}, {replication.OpTruncate}} {
		s := &session{topics: &newTopics{isNew: true, tables: []snapshot.Published{{Schema: "public", Name: "orders"}}}}
		s.o.Router.Skip = skip
		plan := strings.Join(s.tableSteps(), "\n")
		deletes := skip == nil || skip[0] == replication.OpUpdate
		if strings.Contains(plan, "and deletes") != deletes || strings.Contains(plan, "no deletes") == deletes {
			t.Errorf("with source.skip %v, the plan is:\n%s", skip, plan)
		}
	}
}
