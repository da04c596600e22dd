package e2e

import (
	"regexp"
	"testing"
)

// An outbox streams without the right to read it, but a recovery reads its rows.
//
//test:extended
func TestCheckPromisesNoRecoveryOfAnOutboxThatItCannotRead(t *testing.T) {
	t.Parallel()
	const risk, promise = "lost-slot-outbox-unreadable", "lost-slot-recoverable"
	u := startNewUser(t)
	u.fakeKafka()
	role := "reader_" + u.pg.Name
	u.pg.Exec("CREATE ROLE " + role + " LOGIN REPLICATION PASSWORD 'secret'")
	u.dsn = regexp.MustCompile(`//[^@]*@`).ReplaceAllString(u.pg.DSN(), "//"+role+":secret@")
	u.pg.Exec("ALTER TABLE outbox ADD created_at timestamptz DEFAULT now(), ADD aggregate_seq serial")
	u.pg.Exec("CREATE PUBLICATION events FOR TABLE outbox WITH (publish_via_partition_root = true)")
	u.configure(u.pg.Name, ", tables: [], publication-mode: existing, publication: events", "",
		"outbox: [{table: public.outbox, after: keep, snapshot: none}]")
	u.sh(0, "walrelay run -c c.yaml --until-caught-up")
	applyRemedy := func() {
		found := u.findings(0, "-c c.yaml")
		u.requireIDs(found, risk, "-"+promise)
		u.pg.Exec(regexp.MustCompile(`(GRANT|ALTER ROLE) .*`).FindString(found[risk].Remedy))
		u.requireIDs(u.findings(0, "-c c.yaml"), "-"+risk, promise)
	}
	applyRemedy()
	u.pg.Exec("ALTER TABLE outbox ENABLE ROW LEVEL SECURITY")
	applyRemedy()
}
