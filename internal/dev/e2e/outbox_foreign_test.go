package e2e

import "testing"

//test:extended
func TestOnlyItsNameNewlySelectsAnotherConnectorsOutbox(t *testing.T) {
	t.Parallel()
	const published = "SELECT count(*) FROM pg_publication_tables WHERE pubname = 'walrelay_two' AND tablename = 'outbox'"
	u := startSenders(t)
	u.setUp("one", onlyEvents, "")
	u.setUpWith("two", "", "") // before any route is recorded
	u.run(0, "one")
	u.run(0, "two", "public.outbox is not captured, because it is an outbox of connector one")
	u.pg.WaitValue("0", published)

	u.setUpWith("two", `, tables: ["*.*", public.outbox]`, "")
	u.run(0, "two")
	u.sh(0, "walrelay verify -c two.yaml", "public.outbox: equal")

	u.setUpWith("two", "", "")
	u.sh(0, "walrelay check -c two.yaml", "public.outbox is sent as a table", `"!public.outbox"`)
	u.pg.WaitValue("1", published)
}
