package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/tables/survey"
)

// Without Describe the survey finds the problem. Without Write only a delivery does.
func TestAMissingACLIsWaitedForUntilTheHoldEnds(t *testing.T) {
	t.Parallel()
	for _, denied := range []kadm.ACLOperation{kadm.OpAll, kadm.OpWrite} {
		t.Run(denied.String(), func(t *testing.T) {
			t.Parallel()
			u := startNewUser(t)
			u.dsn = u.pg.DSN()
			u.fakeKafka(kfake.EnableSASL(), kfake.EnableACLs(), kfake.Superuser("PLAIN", "admin", "a"),
				kfake.User("PLAIN", "walrelay", "w"))
			u.grantACLs("kafka-acls.sh --allow-principal User:walrelay --operation All --topic '*' --transactional-id '*'")
			client, err := kgo.NewClient(kgo.SeedBrokers(u.broker), kgo.SASL(plain.Auth{User: "admin", Pass: "a"}.AsMechanism()))
			u.must(err)
			defer client.Close()
			name := "hold_" + u.pg.Name
			acl := kadm.NewACLs().Deny("User:walrelay").DenyHosts("*").ResourcePatternType(kadm.ACLPatternLiteral).
				Topics(name + ".public.orders").Operations(denied)
			deny := func() { _, err := kadm.NewClient(client).CreateACLs(t.Context(), acl); u.must(err) }
			allow := func() { _, err := kadm.NewClient(client).DeleteACLs(t.Context(), acl); u.must(err) }
			configure := func(hold string) {
				u.configure(name, ", hold: "+hold, ", sasl: {mechanism: plain, username: walrelay, password: w}", "")
			}
			const catchUp = "walrelay run -c c.yaml --until-caught-up"
			tail := func(table string) string { return u.sh(0, "walrelay tail -c c.yaml -o json -n 100 "+table) }
			configure("1h")
			u.sh(0, catchUp)

			deny()
			u.pg.Exec("UPDATE orders SET note = 'waited'")
			config, err := os.ReadFile(filepath.Join(u.dir, "c.yaml"))
			u.must(err)
			p := harness.Start(t, string(config), "run", "--until-caught-up")
			wantLine(t, p.WaitLog(longTimeout, harness.Text(survey.ErrHeld.Error()), mentions("public.orders")),
				harness.Text("the stream waits for a table: public.orders"))
			allow()
			if code := p.Wait(longTimeout); code != 0 {
				t.Fatalf("exit code %d after the ACL is back", code)
			}
			if got := tail("orders"); strings.Count(got, `"op":`) != 2 || !strings.Contains(got, `"op":"u"`) {
				t.Errorf("want the first read and the update: %s", got)
			}

			deny()
			u.pg.Exec("UPDATE orders SET note = 'dropped'; DELETE FROM outbox")
			configure("300ms")
			const dropped = "changes of public.orders were dropped"
			u.sh(4, catchUp, dropped)
			if got := tail("outbox"); !strings.Contains(got, `"op":"d"`) {
				t.Errorf("the other table has not continued: %s", got)
			}
			u.sh(4, "walrelay verify -c c.yaml", dropped)
			allow()
			u.pg.Exec("CREATE TABLE keyless (n int)")
			u.sh(0, catchUp)
			u.sh(4, "walrelay verify -c c.yaml", "public.orders: equal", "public.keyless is selected, but not published")
		})
	}
}
