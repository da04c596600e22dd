package kafka

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
)

// AddToPolicy introduces the result of PolicyStatement.
const AddToPolicy = "add this to the IAM policy of walrelay's role, with your REGION, ACCOUNT and CLUSTER"

// UsesIAM reports whether a client logs in to Amazon MSK with IAM. Kafka's ACLs have no effect then.
func UsesIAM(cl *Client) bool {
	mechanisms, _ := cl.OptValue(kgo.SASL).([]sasl.Mechanism) // nil without a login
	return slices.ContainsFunc(mechanisms, func(m sasl.Mechanism) bool { return m.Name() == "AWS_MSK_IAM" })
}

// The kinds of resource, as both IAM and kafka-acls.sh spell them.
const (
	ResourceTopic           = "topic"
	ResourceTransactionalID = "transactional-id"
)

// PolicyStatement returns the statement of an IAM policy that allows operations, as kafka-acls.sh spells them. In IAM,
// no action implies Describe, so it is included.
func PolicyStatement(kind, pattern string, operations ...string) string {
	actions := map[string]string{
		"Read": "ReadData", "Write": "WriteData", "Create": "CreateTopic", "Delete": "DeleteTopic",
		"Describe": "DescribeTopic", "DescribeConfigs": "DescribeTopicDynamicConfiguration",
	}
	if kind == ResourceTransactionalID {
		actions = map[string]string{"Write": "AlterTransactionalId", "Describe": "DescribeTransactionalId"}
	}
	var names []string
	for _, op := range append([]string{"Describe"}, operations...) {
		if name := `"kafka-cluster:` + actions[op] + `"`; !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return fmt.Sprintf(`{"Effect": "Allow", "Action": [%s], "Resource": %q}`, strings.Join(names, ", "),
		"arn:aws:kafka:REGION:ACCOUNT:"+kind+"/CLUSTER/*/"+pattern)
}
