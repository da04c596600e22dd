package postgres

import (
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/internal/dev/testcert"
)

func parse(t *testing.T, dsn string, tcp *TCP) (*pgconn.Config, error) {
	t.Helper()
	t.Setenv("PGHOST", "")
	t.Setenv("PGSSLMODE", "")
	c, err := pgconn.ParseConfig(RewriteDSN(dsn))
	if err != nil {
		t.Fatal(err)
	}
	if err := ApplyLibpqOptions(c, tcp); err != nil {
		return nil, err
	}
	return c, UseAddresses(c)
}

func TestHostsAreTriedAsByLibpq(t *testing.T) {
	for dsn, want := range map[string]string{ // with TLS, the expected name follows in brackets
		"host=db hostaddr=127.0.0.2 sslmode=verify-full":       "127.0.0.2[db]",
		"host=db,db hostaddr=127.0.0.2,::1":                    "127.0.0.2[db] 127.0.0.2 ::1[db] ::1",
		"host=a,b hostaddr=127.0.0.2,::1 sslmode=disable":      "127.0.0.2 ::1",
		"hostaddr=127.0.0.2 sslmode=require":                   "127.0.0.2[]",
		"postgres:///d?hostaddr=127.0.0.2,::1&requiressl=1":    "127.0.0.2[] ::1[]",
		"host=db hostaddr='' requiressl=0":                     "db[db] db",
		"host=db requiressl=1 password=":                       "db[db]",
		"host=db requiressl=1 password=YQ==":                   "db[db]",
		"host=a,b sslmode=disable load_balance_hosts='random'": "a b",
	} {
		c, err := parse(t, dsn, &TCP{})
		if err != nil {
			t.Fatalf("%s: %v", dsn, err)
		}
		got := ""
		for _, a := range attempts(c) {
			if got += " " + a.Host; a.TLSConfig != nil {
				got += "[" + a.TLSConfig.ServerName + "]"
			}
		}
		if got[1:] != want {
			t.Errorf("%s: tries%s, want %s", dsn, got, want)
		}
		if _, password, _ := strings.Cut(dsn, "password="); password != "" && c.Password != password {
			t.Errorf("%s: the password is %s", dsn, c.Password)
		}
	}
}

func TestTCPOptionsReplaceTheDefaultsUnlessTheyAreZero(t *testing.T) {
	for options, want := range map[string]string{
		"keepalives_idle=30 keepalives_interval=7 keepalives_count=9 tcp_user_timeout=1500": "{{true 30s 7s 9} 1.5s}",
		"keepalives=1 keepalives_idle=0 keepalives_count=-1 tcp_user_timeout=0":             "{{true 1s 1s 1} 1s}",
		"keepalives=0": "{{false 1s 1s 1} 1s}",
	} {
		tcp := TCP{net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: 1}, time.Second}
		if _, err := parse(t, "host=db "+options, &tcp); err != nil || fmt.Sprint(tcp) != want {
			t.Errorf("%s: got %v, want %s; error %v", options, tcp, want, err)
		}
	}
}

func TestAnOptionThatCannotBeHonouredIsNamedWithoutItsValue(t *testing.T) {
	const valid = "host=db,/tmp sslmode=verify-full "
	if _, err := parse(t, valid, &TCP{}); err != nil {
		t.Fatal(err)
	}
	for _, option := range []string{
		"keepalives_idle=s3cr3t", "gssencmode=require", "requirepeer=s3cr3t", "oauth_client_secret=s3cr3t",
		"scram_client_key=s3cr3t", "ssl_min_protocol_version=s3cr3t", "ssl_max_protocol_version=TLSv1.1",
		"sslcrl=s3cr3t", "sslcrl=options.go", "sslcrldir=s3cr3t", "hostaddr=s3cr3t", "hostaddr=::1,::1",
		"hostaddr=::1 host=a,b", "hostaddr=::1,::1 host=a sslmode=prefer",
	} {
		name, _, _ := strings.Cut(option, "=")
		_, err := parse(t, valid+option, &TCP{})
		if err == nil || !strings.Contains(err.Error(), name) || strings.Contains(err.Error(), "s3cr3t") {
			t.Errorf("%s: got %v", option, err)
		}
	}
}

func TestTLSOptionsDecideTheHandshake(t *testing.T) {
	root := testcert.New(t)
	issuer := root.Intermediate()
	certificate := issuer.Issue("db", time.Hour)
	server := httptest.NewUnstartedServer(nil)
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}, MaxVersion: tls.VersionTLS12}
	server.StartTLS()
	defer server.Close()
	t.Setenv("SSL_CERT_FILE", root.File()) // no other test of this package loads the system's authorities

	lists := func(file, inDir string) string {
		return fmt.Sprintf("sslcrl='%s' sslcrldir='%s'", file, filepath.Dir(inDir))
	}
	ofRoot, ofIssuer, revoked := root.Revoke(time.Hour), issuer.Revoke(time.Hour), issuer.Revoke(time.Hour, certificate)
	for _, tt := range []struct{ options, want string }{
		{"ssl_min_protocol_version=tlsv1.2", "<nil>"},
		{"ssl_min_protocol_version=TLSv1.3", "protocol version"},
		{"ssl_min_protocol_version=TLSv1 ssl_max_protocol_version=TLSv1.1", "protocol version"},
		{"host=other requiressl=1", "not other"},
		{"host=other sslmode=verify-ca", "<nil>"},
		{"host=other sslmode=verify-ca sslrootcert=''", "x509"},
		{lists(ofRoot, ofIssuer), "<nil>"},
		{lists(ofRoot, revoked), "is revoked"},
		{lists(ofRoot, revoked) + " sslmode=verify-ca", "is revoked"},
		{lists(root.Revoke(time.Hour, issuer.Certificate), ofIssuer), "is revoked"},
		{lists(ofRoot, issuer.Revoke(-time.Hour)), "no current revocation list"},
		{lists(ofRoot, ofRoot), "no current revocation list"},
	} {
		c, err := parse(t, fmt.Sprintf("host=db sslmode=verify-full sslrootcert='%s' %s", root.File(), tt.options), &TCP{})
		if err != nil {
			t.Fatal(err)
		}
		conn, err := tls.Dial("tcp", server.Listener.Addr().String(), c.TLSConfig)
		if err == nil {
			conn.Close()
		}
		if !strings.Contains(fmt.Sprint(err), tt.want) {
			t.Errorf("%s: got %v, want %s", tt.options, err, tt.want)
		}
	}
}
