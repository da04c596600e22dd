package kafka

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/aws"
)

func TestADeniedRightIsGrantedInTheFormThatTheLoginNeeds(t *testing.T) {
	for name, c := range map[string]struct {
		login           []kgo.Opt
		id, read, wrong string
	}{
		"ACLs": {nil, "--operation Write --operation Describe --transactional-id shop", "--operation Read --topic events", "IAM"},
		"IAM": {
			[]kgo.Opt{kgo.SASL(aws.Auth{}.AsManagedStreamingIAMMechanism())},
			`"kafka-cluster:AlterTransactionalId"], "Resource": "arn:aws:kafka:REGION:ACCOUNT:transactional-id/CLUSTER/*/shop"`,
			`"kafka-cluster:ReadData"], "Resource": "arn:aws:kafka:REGION:ACCOUNT:topic/CLUSTER/*/events"`, "kafka-acls",
		},
	} {
		cl, err := kgo.NewClient(append(c.login, kgo.SeedBrokers("nowhere..invalid"))...)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(cl.Close)
		p := &Producer{client: cl, o: ProducerOptions{TransactionalID: "shop"}}
		for got, want := range map[string]string{
			p.explainFence(kerr.TransactionalIDAuthorizationFailed).Error(): c.id, NewTopics(cl).AllowRead("events"): c.read,
		} {
			if !strings.Contains(got, want) || strings.Contains(got, c.wrong) {
				t.Errorf("%s: got %s, want %s", name, got, want)
			}
		}
	}
}
