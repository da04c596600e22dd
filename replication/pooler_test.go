package replication

import (
	"errors"
	"io"
	"net"
	"net/url"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"
)

// startPooler listens as a pooler does that knows few startup parameters: it refuses the others, or
// drops them and connects to the server.
func startPooler(t *testing.T, server string, refuse bool) (addr string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go pool(c, server, refuse)
		}
	}()
	return l.Addr().String()
}

func pool(client net.Conn, server string, refuse bool) {
	defer client.Close()
	backend := pgproto3.NewBackend(client, client)
	msg, err := backend.ReceiveStartupMessage()
	startup, ok := msg.(*pgproto3.StartupMessage)
	if err != nil || !ok {
		return
	}
	if refuse {
		backend.Send(&pgproto3.ErrorResponse{Severity: "FATAL", Code: "08P01", Message: "unsupported startup parameter: bytea_output"})
		_ = backend.Flush()
		return
	}
	up, err := net.Dial("tcp", server)
	if err != nil {
		return
	}
	defer up.Close()
	startup.Parameters = map[string]string{"user": startup.Parameters["user"], "database": startup.Parameters["database"]}
	b, err := startup.Encode(nil)
	if err != nil {
		return
	}
	if _, err := up.Write(b); err != nil {
		return
	}
	go func() { _, _ = io.Copy(up, client) }()
	_, _ = io.Copy(client, up)
}

func TestAPoolerIsRecognised(t *testing.T) {
	onServers(t, func(t *testing.T, s server) {
		u, err := url.Parse(s.dsn)
		if err != nil {
			t.Fatal(err)
		}
		for name, refuse := range map[string]bool{"that refuses our settings": true, "that ignores our settings": false} {
			through := *u
			through.Host = startPooler(t, u.Host, refuse)
			_, err := Connect(t.Context(), through.String(), "walrelay_test")
			if !errors.Is(err, ErrPooler) || !IsConfiguration(err) || !strings.Contains(err.Error(), "connect directly") {
				t.Errorf("a pooler %s: %v", name, err)
			}
		}
	})
}

func TestParametersThatDoNotBelongIntoTheDSN(t *testing.T) {
	onServers(t, func(t *testing.T, s server) {
		for parameter, want := range map[string]string{
			"pool_max_conns=5":            "pool_max_conns is a setting of a connection pool",
			"replication=database":        "walrelay sets the parameter replication itself",
			"keepalive=1":                 `unrecognized configuration parameter "keepalive"`,
			"wal_level=logical":           `parameter "wal_level" cannot be changed`,
			"default_toast_compression=x": "invalid value for parameter",
		} {
			_, err := Connect(t.Context(), s.dsn+"?"+parameter, "walrelay_test")
			if !errors.Is(err, ErrDSN) || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "remove") {
				t.Errorf("%s: %v", parameter, err)
			}
		}
		conn, err := Connect(t.Context(), s.dsn+"?default_query_exec_mode=exec", "walrelay_test")
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close(t.Context())
		cfg, err := WalsenderConfig(s.dsn+"?default_query_exec_mode=exec", "walrelay_test")
		if err != nil {
			t.Fatal(err)
		}
		sender, err := ConnectReplication(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer sender.Close(t.Context())
	})
}
