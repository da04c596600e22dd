package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/kafka"
)

// aclsOfPolicy translates a policy for Amazon MSK, by AWS's table of actions. Each result allows one operation.
func aclsOfPolicy(u *newUser, policy string) (acls []string) {
	operations := map[string]string{
		"cluster Connect": "", "cluster WriteDataIdempotently": "", // Kafka needs no ACL for these
		"topic CreateTopic": "Create", "topic DeleteTopic": "Delete", "topic DescribeTopic": "Describe",
		"topic DescribeTopicDynamicConfiguration": "DescribeConfigs", "topic ReadData": "Read", "topic WriteData": "Write",
		"transactional-id DescribeTransactionalId": "Describe", "transactional-id AlterTransactionalId": "Write",
	}
	var parsed struct {
		Statement []struct{ Action, Resource []string }
	}
	u.must(json.Unmarshal([]byte(regexp.MustCompile(`("Resource": )("[^"]*")`).ReplaceAllString(policy, "$1[$2]")), &parsed))
	arn := regexp.MustCompile(`^arn:aws:kafka:REGION:ACCOUNT:([a-z-]+)/CLUSTER/\*/?([^*]*)(\*?)$`)
	for _, s := range parsed.Statement {
		for _, resource := range s.Resource {
			m := arn.FindStringSubmatch(resource)
			if m == nil {
				u.t.Fatalf("unknown resource %s", resource)
			}
			selection := "--" + m[1] + " " + m[2]
			if m[3] != "" {
				selection = "--resource-pattern-type prefixed " + selection
			}
			for _, action := range s.Action {
				operation, known := operations[m[1]+" "+strings.TrimPrefix(action, "kafka-cluster:")]
				if !known {
					u.t.Fatalf("%s does not apply to %s", action, resource)
				} else if operation != "" {
					acls = append(acls, "--operation "+operation+" "+selection)
				}
			}
		}
	}
	slices.Sort(acls)
	return acls
}

// aclsOfScript is aclsOfPolicy for a script that calls kafka-acls.sh.
func aclsOfScript(u *newUser, script string) (acls []string) {
	u.write("kafka-acls.sh", `echo "$@"`)
	operation := regexp.MustCompile(`--operation \w+ `)
	for call := range strings.Lines(u.sh(0, "chmod +x kafka-acls.sh; PATH=.:$PATH\n"+script)) {
		parts := operation.Split(strings.TrimSpace(call), -1)
		for _, op := range operation.FindAllString(call, -1) {
			acls = append(acls, op+parts[len(parts)-1])
		}
	}
	slices.Sort(acls)
	return acls
}

func manualsPolicy(u *newUser) []string {
	return aclsOfPolicy(u, u.blocks("docs/reference/services.md", "## Amazon MSK", "json")[0])
}

// IAM implies no action by another, unlike Kafka. So each right must be spelled out, as in the script.
func TestThePrintedPoliciesAndACLsAllowTheSame(t *testing.T) {
	t.Parallel()
	u := &newUser{t: t, dir: t.TempDir()}
	policy, acls := manualsPolicy(u), aclsOfScript(u, u.blocks("docs/reference/rights.md", "## Kafka", "sh")[0])
	if len(acls) == 0 || !slices.Equal(policy, acls) {
		t.Errorf("the policy allows\n%s\nand the ACLs\n%s", strings.Join(policy, "\n"), strings.Join(acls, "\n"))
	}
	all := []string{kafka.OpRead, kafka.OpWrite, kafka.OpCreate, kafka.OpDelete, kafka.OpDescribe, kafka.OpDescribeConfigs}
	for _, n := range []kafka.ACLNeed{
		{Name: "t", Operations: all},
		{Name: "id-1", Prefix: "id-", TransactionalID: true, Operations: []string{kafka.OpWrite, kafka.OpDescribe}},
	} {
		policy := aclsOfPolicy(u, `{"Statement": [`+n.Statement()+`]}`)
		if acls := aclsOfScript(u, kafka.Principal{User: "u"}.Grant(n)); !slices.Equal(policy, acls) {
			t.Errorf("the statement for %s allows %q, and the command %q", n, policy, acls)
		}
	}
}

func TestTheManualsPolicyIsEnoughForEveryCommand(t *testing.T) {
	t.Parallel()
	l := &life{renter: startRenter(t), t: t}
	l.orders = l.Name + ".public.orders"
	events := "outbox." + l.Name + "." // the brokers may be shared
	local := strings.NewReplacer("shop", l.Name, "outbox.event.", events)
	var script string
	for _, acl := range manualsPolicy(l.newUser) {
		script += "kafka-acls.sh --add --allow-principal User:" + l.Name + " " + local.Replace(acl) + "\n"
	}
	l.KafkaScript(script)

	l.asApp("INSERT INTO orders SELECT generate_series(2, 20); ANALYZE orders")
	l.use(l.Config(fmt.Sprintf("topics: {partitions: 1}\ndead-letter: {events: wait}\n"+
		"outbox: [{table: public.outbox, after: mark, topic: '%s{event_type}'}]", events)))
	l.SQL(l.exit(3, "check --fix=sql"))
	l.start()
	l.Kafka.WaitCommitted(t, l.orders, 20)
	l.PG.WaitValue("1", "SELECT count(published_at) FROM outbox")
	l.PG.WaitValue("2", "SELECT count(*) FROM pg_replication_slots WHERE database = current_database()")
	if out := l.do("check --fix=kafka"); strings.Contains(out, "kafka-acls.sh") {
		t.Errorf("check asks for more:\n%s", out)
	}
	l.sends(20, func() { l.do("snapshot --table public.orders") })
	l.eventually("verify")
	l.do("checkpoint show")
	l.do("tail "+events+"paid", "paid")
	l.repair()
	l.replayAndRewind()
	l.skipAnEvent()
	l.asApp("INSERT INTO outbox (aggregate_id, event_type, payload) VALUES ('1', 'paid', '{}')") // in the gap
	l.startOver()
	l.Kafka.WaitCommitted(t, events+"paid", 2)
}

// Release 0.11.0 printed the prefix "replay.".
//
//test:extended
func TestTheACLForAllReplaysIsStillEnough(t *testing.T) {
	t.Parallel()
	r := startRenter(t)
	r.use(r.Config(markedOutbox))
	script, own := r.sh(3, "walrelay check --fix=kafka"), "--topic replay."+r.Name+"."
	if !strings.Contains(script, own) {
		t.Fatalf("the script lacks %s:\n%s", own, script)
	}
	r.KafkaScript(strings.ReplaceAll(script, own, "--topic replay."))
	r.SQL(r.sh(3, "walrelay check --fix=sql"))
	if out := r.sh(0, "walrelay run --until-caught-up; walrelay check --fix=kafka"); strings.Contains(out, "kafka-acls.sh") {
		t.Errorf("check asks for more:\n%s", out)
	}
	_, clean, _ := strings.Cut(r.sh(0, "walrelay outbox replay --table outbox --all"), "--clean ")
	r.sh(0, "walrelay replay --yes --clean "+clean, "deleted replay."+r.Name+".")
}

func TestTheManualNamesEveryActionOfGlue(t *testing.T) {
	t.Parallel()
	read := func(file string) string {
		text, err := os.ReadFile("../../../" + file)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	_, printed, _ := strings.Cut(read("docs/reference/formats.md"), "It needs `glue:")
	printed, _, _ = strings.Cut("`"+printed, "\n- ")
	requests := regexp.MustCompile(`\(ctx, "(\w+)"`).FindAllStringSubmatch(read("router/registry/glue.go"), -1)
	if len(requests) == 0 {
		t.Fatal("no request was found")
	}
	for _, m := range requests {
		if !strings.Contains(printed, "`"+m[1]+"`") {
			t.Errorf("the manual lacks glue:%s", m[1])
		}
	}
}
