package rights

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
)

// AddToPolicy introduces the result of Need.Statement.
const AddToPolicy = "add this to the IAM policy of walrelay's role, with your REGION, ACCOUNT and CLUSTER"

// UsesIAM reports whether p logs in to Amazon MSK with IAM. Kafka's ACLs have no effect then.
func (p Principal) UsesIAM() bool {
	mechanisms, _ := p.Client.OptValue(kgo.SASL).([]sasl.Mechanism) // nil without a login
	return slices.ContainsFunc(mechanisms, func(m sasl.Mechanism) bool { return m.Name() == "AWS_MSK_IAM" })
}

// Statement returns the statement of an IAM policy that meets n. In IAM, no action implies Describe, so it is included.
func (n Need) Statement() string {
	kind, actions := "topic", map[string]string{
		Read: "ReadData", Write: "WriteData", Create: "CreateTopic", Delete: "DeleteTopic",
		Describe: "DescribeTopic", DescribeConfigs: "DescribeTopicDynamicConfiguration",
	}
	if n.TransactionalID {
		kind = "transactional-id"
		actions = map[string]string{Write: "AlterTransactionalId", Describe: "DescribeTransactionalId"}
	}
	var names []string
	for _, op := range append([]string{Describe}, n.Operations...) {
		if name := `"kafka-cluster:` + actions[op] + `"`; !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return fmt.Sprintf(`{"Effect": "Allow", "Action": [%s], "Resource": %q}`, strings.Join(names, ", "),
		"arn:aws:kafka:REGION:ACCOUNT:"+kind+"/CLUSTER/*/"+n.Pattern())
}
