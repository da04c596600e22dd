package main

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"
)

// replaceRow stores a record's row. Of the old row, it keeps only the columns in $5. Any other column that the record
// lacks was hidden or dropped, and must leave the copy.
const replaceRow = `INSERT INTO copy VALUES ($1, $2, $3, $4)
ON CONFLICT (topic, key) DO UPDATE SET row = excluded.row || coalesce(
  (SELECT jsonb_object_agg(name, value) FROM jsonb_each(copy.row) AS kept (name, value) WHERE $5::jsonb ? name), '{}')`

// missingColumns returns a JSON array with the columns whose large values did not change, and are not in the record.
func missingColumns(r *kgo.Record) json.RawMessage {
	for _, h := range r.Headers {
		if h.Key == "toast-missing" {
			return h.Value
		}
	}
	return json.RawMessage("[]")
}

// apply changes the copy as a record in walrelay's default format says.
func apply(ctx context.Context, tx pgx.Tx, r *kgo.Record) error {
	change := struct {
		Op    string
		After json.RawMessage
	}{Op: "d"} // a tombstone has no value
	var err error
	if r.Value != nil {
		change.Op = ""
		err = json.Unmarshal(r.Value, &change)
	}
	switch {
	case err != nil:
	case change.Op == "c" || change.Op == "r" || change.Op == "u":
		_, err = tx.Exec(ctx, replaceRow, r.Topic, r.Key, r.Partition, change.After, missingColumns(r))
	case change.Op == "d":
		_, err = tx.Exec(ctx, `DELETE FROM copy WHERE topic = $1 AND key = $2`, r.Topic, r.Key)
	case change.Op == "t":
		_, err = tx.Exec(ctx, `DELETE FROM copy WHERE topic = $1 AND partition = $2`, r.Topic, r.Partition)
	default:
		err = fmt.Errorf("unknown op %q", change.Op)
	}
	if err != nil {
		return fmt.Errorf("apply topic %s, partition %d, offset %d: %w", r.Topic, r.Partition, r.Offset, err)
	}
	return nil
}
