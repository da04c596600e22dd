package e2e

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// replaceLogin does what a secret store does at the end of a lease, and requires that the new login delivers.
func (r *renter) replaceLogin(config, group string) {
	next := "next_" + r.PG.Name
	r.PG.Exec("CREATE ROLE " + next + " LOGIN REPLICATION PASSWORD '" + harness.RestrictedPassword + "' IN ROLE " + group +
		"; DROP OWNED BY " + r.Role + "; DROP ROLE " + r.Role)
	r.use(strings.Replace(config, r.Role, next, 1))
	r.asApp("INSERT INTO orders VALUES (2); INSERT INTO outbox (aggregate_id, event_type, payload) VALUES ('1', 'paid', '{}')")
	r.sh(0, "walrelay check && walrelay run --until-caught-up && walrelay verify", "public.orders: equal: 2 rows")
	r.PG.WaitValue("2", "SELECT count(published_at) FROM outbox")
}

func TestTheScriptGivesARotatedLoginNothingToTakeWithIt(t *testing.T) {
	t.Parallel()
	harness.EachMajor(t, func(t *testing.T, major int) {
		r := startRenter(t, harness.Major(major))
		group := "group_" + r.PG.Name
		r.SQL("CREATE ROLE " + group + " ROLE " + r.Role + "; GRANT CREATE ON DATABASE " + r.PG.Name + " TO " + group)
		config := r.use(r.Config(markedOutbox))
		r.SetUp(config, "--new-tables=function")
		r.sh(0, "walrelay run --until-caught-up")
		r.asApp("CREATE TABLE later (id int PRIMARY KEY); INSERT INTO later VALUES (1)")
		r.replaceLogin(config, group)
		r.Kafka.WaitCommitted(r.newUser.t, r.Name+".public.later", 1)
	})
}

func TestAStartGivesThePublicationsOfALoginToItsGroup(t *testing.T) {
	t.Parallel()
	r := startRenter(t)
	config, group := r.use(r.Config(markedOutbox)), "group_"+r.PG.Name
	r.SetUp(config)
	r.sh(0, "walrelay run --until-caught-up")
	r.PG.Exec("CREATE ROLE " + group + " ROLE " + r.Role + "; GRANT SELECT, UPDATE ON orders, outbox TO " + group)
	r.sh(0, "walrelay check", "instead of its group")
	r.SetUp(config)
	r.sh(0, "walrelay run --until-caught-up 2>&1", "publication transferred")
	r.replaceLogin(config, group)
	if n := len(r.Kafka.Committed(t, r.Name+".public.orders")); n != 2 {
		t.Errorf("%d records for 2 rows", n)
	}
}
