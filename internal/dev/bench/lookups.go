package main

import (
	"context"
	"fmt"
)

const plainLookups = "walrelay, without savepoints"

// viewsSQL updates each document's row in a transaction of its own. A block with EXCEPTION is a savepoint.
const viewsSQL = `CREATE TABLE documents (id bigint PRIMARY KEY, views int NOT NULL DEFAULT 0, body jsonb NOT NULL);
CREATE PROCEDURE view_each(total bigint, in_savepoint bool) LANGUAGE plpgsql AS $$
BEGIN
  FOR n IN 1..total LOOP
    IF in_savepoint THEN
      BEGIN
        UPDATE documents SET views = views + 1 WHERE id = n;
      EXCEPTION WHEN check_violation THEN RAISE;
      END;
    ELSE
      UPDATE documents SET views = views + 1 WHERE id = n;
    END IF;
    COMMIT;
  END LOOP;
END $$`

// lookups times backlogs of updates that each leave a document of 4 kB unchanged.
func (b *bench) lookups(ctx context.Context) error {
	rows := b.rows / 50
	s := scenario{
		name:   fmt.Sprint(rows, " updates"),
		create: b.sql(viewsSQL, fmt.Sprintf(`CALL fill_documents(%d, 100, %d, 40)`, rows, b.seed)),
	}
	installed, err := b.install(ctx, s, []relay{{name: "walrelay", binary: b.binary, job: forTables}})
	if err != nil {
		return err
	}
	measure := func(inSavepoints bool) func(context.Context) (values, error) {
		return func(ctx context.Context) (values, error) { return b.timeLookups(ctx, installed[0], rows, inSavepoints) }
	}
	return b.takeTurns(ctx, s.name, []*subject{
		{name: plainLookups, runs: b.runs, measure: measure(false)},
		{name: "walrelay, in savepoints", runs: b.runs, measure: measure(true)},
	})
}

// timeLookups writes a backlog, and times walrelay from its start until its exit. That includes sending the rows again
// whose lookup had no result.
func (b *bench) timeLookups(ctx context.Context, in installation, rows int, inSavepoints bool) (values, error) {
	topic := tableTopics(in.prefix) + "documents"
	before, err := b.kafka.ends(ctx, topic)
	if err != nil {
		return nil, err
	}
	if err := b.db.exec(ctx, fmt.Sprintf(`CALL view_each(%d, %t)`, rows, inSavepoints)); err != nil {
		return nil, err
	}
	u, err := b.runUntilCaughtUp(ctx, in)
	if err != nil {
		return nil, err
	}
	sent, _, err := b.kafka.rowsSince(ctx, topic, before)
	if err == nil && sent < rows {
		err = fmt.Errorf("the topic has got %d changes, want at least %d", sent, rows)
	}
	v := u.per(rows)
	v[seconds], v[rowsSent] = u.wall.Seconds(), float64(sent)
	return v, err
}
