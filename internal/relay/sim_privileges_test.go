package relay

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"
)

// Before the Coordinator reads a single row, it calls replication.ReadAccess. That query needs a connection, because it
// does not go through capture.Catalog.

var parseSimDSN = sync.OnceValues(func() (*pgx.ConnConfig, error) {
	return pgx.ParseConfig("postgres://c:c@simulated.invalid/db?sslmode=disable&target_session_attrs=any")
})

// connect returns a connection in memory, which ends with the session.
func (s *sim) connect() *pgx.Conn {
	parsed, err := parseSimDSN()
	s.must(err)
	client, server := net.Pipe()
	s.server = server
	s.process.running.Go(func() { s.servePrivileges(pgproto3.NewBackend(server, server)) })
	c := parsed.Copy()
	c.LookupFunc = func(_ context.Context, host string) ([]string, error) { return []string{host}, nil }
	c.DialFunc = func(context.Context, string, string) (net.Conn, error) { return client, nil }
	conn, err := pgx.ConnectConfig(context.Background(), c)
	s.must(err)
	return conn
}

// servePrivileges answers that every table may be read, until the connection is closed.
func (s *sim) servePrivileges(b *pgproto3.Backend) {
	if _, err := b.ReceiveStartupMessage(); err != nil {
		return
	}
	b.Send(&pgproto3.AuthenticationOk{})
	b.Send(&pgproto3.ParameterStatus{Name: "standard_conforming_strings", Value: "on"})
	b.Send(&pgproto3.ParameterStatus{Name: "client_encoding", Value: "UTF8"})
	b.Send(&pgproto3.ReadyForQuery{TxStatus: 'I'})
	if b.Flush() != nil {
		return
	}
	prepared, asksRights := map[string]bool{}, false
	for message, err := b.Receive(); err == nil; message, err = b.Receive() {
		switch m := message.(type) {
		case *pgproto3.Parse:
			prepared[m.Name] = strings.Contains(m.Query, "has_table_privilege")
			if isAboutPlans := strings.Contains(strings.ToLower(m.Query), "plan"); !prepared[m.Name] && !isAboutPlans {
				s.fail("the database cannot answer %s", m.Query)
			}
			b.Send(&pgproto3.ParseComplete{})
		case *pgproto3.Bind:
			asksRights = prepared[m.PreparedStatement]
			b.Send(&pgproto3.BindComplete{})
		case *pgproto3.Describe:
			if m.ObjectType == 'S' {
				b.Send(&pgproto3.ParameterDescription{})
			}
			b.Send(&pgproto3.RowDescription{Fields: []pgproto3.FieldDescription{
				{DataTypeOID: pgtype.OIDOID}, {DataTypeOID: pgtype.BoolOID}, {DataTypeOID: pgtype.BoolOID},
			}})
		case *pgproto3.Execute:
			for _, t := range s.db.all() {
				if asksRights {
					b.Send(&pgproto3.DataRow{Values: [][]byte{fmt.Append(nil, t.rel.OID), []byte("t"), []byte("f")}})
				}
			}
			b.Send(&pgproto3.CommandComplete{})
		case *pgproto3.Sync:
			b.Send(&pgproto3.ReadyForQuery{TxStatus: 'I'})
			if b.Flush() != nil {
				return
			}
		default:
			s.fail("the database cannot answer %+v", message)
		}
	}
}
