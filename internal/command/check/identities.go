package check

import (
	"context"
	"fmt"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/tables/survey"
)

// SetIdentities runs the statements with which the script of --fix gives tables a replica identity, and returns those
// that it has run. It is for the database of walrelay dev, which has only the application's migrations.
func SetIdentities(ctx context.Context, o Options) (applied []string, err error) {
	err = withPreview(ctx, o, func(d *database) error {
		for _, a := range d.preview.SetAside {
			for _, s := range d.preview.SQL[a.Table] {
				if s.Effect != survey.AltersTable {
					continue
				}
				if _, err := d.conn.Exec(ctx, s.SQL); err != nil {
					return fmt.Errorf("%s: %w", s.SQL, err)
				}
				applied = append(applied, s.SQL)
			}
		}
		return nil
	})
	return applied, err
}

// withPreview calls f with a connection, and with the facts and tables that a start would find.
func withPreview(ctx context.Context, o Options, f func(*database) error) (err error) {
	d := &database{o: o}
	if d.conn, err = o.Source(ctx); err != nil {
		return err
	}
	defer func() { _ = d.conn.Close(ctx) }() // each statement commits by itself
	if err := postgres.Set(ctx, d.conn, postgres.Settings{"lock_timeout": "5s"}); err != nil {
		return err
	}
	// The connector reports refusals. They may be about a table that a later migration creates.
	if d.facts, err = o.Start.Facts(ctx, d.conn, nil); err != nil && !checkpoint.IsRefusal(err) {
		return err
	}
	if d.preview, err = o.Start.Tables(ctx, d.conn, d.facts); err != nil && !checkpoint.IsRefusal(err) {
		return err
	}
	return f(d)
}
