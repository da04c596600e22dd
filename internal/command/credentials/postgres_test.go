package credentials

import (
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/walrelay/walrelay/internal/dev/testcert"
	"github.com/walrelay/walrelay/replication"
)

// rejectLogin asks for the password in clear text, as the clouds do, and rejects it in a way that lets the driver try
// its next sslmode. It returns how the password has arrived, if it has.
func rejectLogin(conn net.Conn, server *tls.Config) (arrived []string) {
	defer conn.Close()
	b, way := pgproto3.NewBackend(conn, conn), "plain"
	message, err := b.ReceiveStartupMessage()
	if _, asks := message.(*pgproto3.SSLRequest); asks {
		answer := "N"
		if server != nil {
			secured := tls.Server(conn, server)
			b, way, answer = pgproto3.NewBackend(secured, secured), "TLS", "S"
		}
		if _, err = conn.Write([]byte(answer)); err == nil {
			_, err = b.ReceiveStartupMessage()
		}
	}
	b.Send(&pgproto3.AuthenticationCleartextPassword{})
	if err != nil || b.Flush() != nil {
		return nil // the client has left
	}
	if message, _ = b.Receive(); message == nil {
		return nil
	}
	b.Send(&pgproto3.ErrorResponse{Severity: "FATAL", Code: "28000", Message: "PAM authentication failed"})
	_ = b.Flush() // the test requires this error
	return []string{way}
}

func TestATokenIsSentOnlyOverTLS(t *testing.T) {
	secure := &tls.Config{Certificates: []tls.Certificate{testcert.New(t).Issue("127.0.0.1", time.Hour)}}
	for _, tt := range []struct {
		mode    string
		server  *tls.Config
		arrived []string
		says    string
	}{
		{"prefer", nil, nil, "server refused TLS"},
		{"allow", nil, nil, "server refused TLS"},
		{"disable", secure, nil, "sslmode=verify-full"},
		{"prefer", secure, []string{"TLS"}, "PAM authentication failed"},
		{"allow", secure, []string{"TLS"}, "PAM authentication failed"},
		{"prefer hostaddr=127.0.0.1", secure, []string{"TLS"}, "PAM authentication failed"},
	} {
		for _, walsender := range []bool{false, true} {
			t.Run(fmt.Sprint(tt.mode, " TLS ", tt.server != nil, " walsender ", walsender), func(t *testing.T) {
				startIssuer(t)
				l, err := net.Listen("tcp", "127.0.0.1:0")
				if err != nil {
					t.Fatal(err)
				}
				var arrived []string
				var serving sync.WaitGroup
				serving.Go(func() {
					for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
						arrived = append(arrived, rejectLogin(conn, tt.server)...)
					}
				})
				dsn := fmt.Sprintf("host=127.0.0.1 port=%d user=u sslmode=%s", l.Addr().(*net.TCPAddr).Port, tt.mode)
				err = logIn(t, dsn, walsender, load(t, "iam: azure, dsn: "+dsn, "").Postgres())
				l.Close()
				serving.Wait()
				if !slices.Equal(arrived, tt.arrived) || err == nil || !strings.Contains(err.Error(), tt.says) {
					t.Errorf("the token arrived as %q, want %q; the error should say %q: %v", arrived, tt.arrived, tt.says, err)
				}
				t.Log(err)
			})
		}
	}
}

func logIn(t *testing.T, dsn string, walsender bool, options []replication.ConnOption) error {
	if !walsender {
		_, err := replication.Connect(t.Context(), dsn, "test", options...)
		return err
	}
	config, err := replication.WalsenderConfig(dsn, "test", options...)
	if err == nil {
		_, err = replication.ConnectReplication(t.Context(), config)
	}
	return err
}
