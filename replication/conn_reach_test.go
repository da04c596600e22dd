package replication

import (
	"context"
	"net"
	"net/url"
	"sync/atomic"
	"testing"
)

func TestLibpqOptionsDoNotReachTheServer(t *testing.T) {
	onServers(t, func(t *testing.T, s server) {
		u, err := url.Parse(s.dsn)
		if err != nil {
			t.Fatal(err)
		}
		u.RawQuery = "keepalives=1&keepalives_idle=30&keepalives_interval=10&keepalives_count=5&tcp_user_timeout=60000" +
			"&gssencmode=prefer&gsslib=gssapi&gssdelegation=0&sslcompression=0&ssl_min_protocol_version=TLSv1.2" +
			"&ssl_max_protocol_version=TLSv1.3&sslcrl=&sslcrldir=&sslkeylogfile=&requiressl=0&requirepeer=postgres" +
			"&fallback_application_name=x&load_balance_hosts=disable&client_encoding=auto&hostaddr=" + u.Hostname()
		u.Host = "db.invalid:" + u.Port()
		mustExec(t, mustConnect(t, u.String()), "SELECT 1")
		cfg, err := WalsenderConfig(u.String(), "walrelay_test", WithLogin(func(_ context.Context, l Login) (Login, error) {
			if l.Host != "db.invalid" {
				t.Errorf("a token would be signed for %s", l.Host)
			}
			return l, nil
		}))
		if err != nil {
			t.Fatal(err)
		}
		conn, err := ConnectReplication(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		closeQuietly(t.Context(), conn)
	})
}

type writeCounter struct {
	net.Conn
	writes *atomic.Int64
}

func (c writeCounter) Write(p []byte) (int, error) {
	defer c.writes.Add(1)
	return c.Conn.Write(p)
}

// A proxy closes a connection that carries no data.
func TestAnIdleConnectionCarriesDataAndStaysUsable(t *testing.T) {
	t.Parallel()
	onServers(t, func(t *testing.T, s server) {
		var writes atomic.Int64
		dial := WithDial(func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, addr)
			return writeCounter{conn, &writes}, err
		})
		conn, err := Connect(t.Context(), s.dsn, "walrelay_test", dial)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close(t.Context())
		before := writes.Load()
		waitFor(t, "a keepalive", func() bool { return writes.Load() > before })
		var n int
		if mustScan(t, conn, "SELECT 7", &n); n != 7 {
			t.Errorf("the next statement returned %d", n)
		}
	})
}
