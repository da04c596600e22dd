package guard

const (
	aboutIdentities = `
  - If a migration takes the key from a published table, PostgreSQL rejects every UPDATE and DELETE on that table.
    Two event triggers prevent that: they set REPLICA IDENTITY FULL on the table, inside the migration.
    From PostgreSQL 18 on, they reject a new generated column that would make those statements fail under FULL.`

	aboutOutboxes = `
  - If a migration creates or replaces an outbox, an event trigger publishes the table, so that no event is missed.
    It grants walrelay's role the rights on that table. It rejects a migration that would lose or repeat events.`

	aboutRunning = `
  - It guards only this connector. Each other connector of the database needs its own script.
As whom it runs: as you, who run this script (SECURITY DEFINER), after the DDL statements of every role.
  If you may not create event triggers, the script skips the guard. Its functions read no rows of your tables.
How to leave it out: add guard-not-set-up under accept in the connector's file, and print this script again.
How to remove it:
  `

	aboutMoves = `
RDS and Azure refuse a major upgrade while event triggers exist. Remove the guard for that time.
A role that may not create event triggers restores a dump of this database without them:
  pg_restore -l DUMP | grep -v ' EVENT TRIGGER ' > list
  pg_restore -L list --no-owner --no-acl -d DATABASE DUMP`
)

// Describe returns what an administrator must know before installing the guard.
func (g Guard) Describe() string {
	text := "What the guard does:"
	if !g.OnlyOutboxes {
		text += aboutIdentities
	}
	if len(g.Outboxes) > 0 {
		text += aboutOutboxes
	}
	return text + aboutRunning + g.DropSQL() + ";" + aboutMoves
}
