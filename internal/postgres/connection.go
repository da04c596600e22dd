package postgres

import (
	"context"

	"github.com/jackc/pgx/v5"
)

// PrepareEach has the server check the names and types of statements, in one round trip. It returns one error or nil
// for each statement. The list ends early with an error that also ends the connection, or its transaction.
func PrepareEach(ctx context.Context, conn *pgx.Conn, statements []string) (results []error) {
	inTransaction := conn.PgConn().TxStatus() != 'I'
	pipeline := conn.PgConn().StartPipeline(ctx)
	defer func() { _ = pipeline.Close() }() // a failure closes the connection
	for _, sql := range statements {
		pipeline.SendPrepare("", sql, nil)
		pipeline.SendPipelineSync() // releases the statement's locks, and confines its error
	}
	if err := pipeline.Flush(); err != nil {
		return []error{err}
	}
	for range statements {
		_, err := pipeline.GetResults()
		if _, syncErr := pipeline.GetResults(); syncErr != nil {
			return append(results, syncErr)
		}
		results = append(results, err)
		if err != nil && inTransaction {
			break
		}
	}
	return results
}

// Close closes a connection that may lead through a pooler. If a query was interrupted, pgx sends a cancel request in
// the background, and Close waits for that too. PgBouncer 1.18.0 and 1.19.0 crash if its sender exits too early.
func Close(ctx context.Context, conn *pgx.Conn) error {
	if err := conn.Close(ctx); err != nil {
		return err
	}
	select {
	case <-conn.PgConn().CleanupDone():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
