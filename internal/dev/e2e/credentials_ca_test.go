package e2e

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// authority is a CA with the certificate that it has issued to the broker.
type authority struct {
	pem    []byte
	broker tls.Certificate
}

// newAuthority gives every CA the same name, as Strimzi does.
func newAuthority(t *testing.T) authority {
	caPublic, caKey, err1 := ed25519.GenerateKey(nil)
	public, key, err2 := ed25519.GenerateKey(nil)
	ca := &x509.Certificate{
		Subject: pkix.Name{CommonName: "cluster-ca"}, IsCA: true, BasicConstraintsValid: true,
		NotAfter: time.Now().Add(24 * time.Hour),
	}
	caDER, err3 := x509.CreateCertificate(rand.Reader, ca, ca, caPublic, caKey)
	der, err4 := x509.CreateCertificate(rand.Reader,
		&x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, NotAfter: ca.NotAfter}, ca, public, caKey)
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		t.Fatal(err)
	}
	return authority{
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: caDER}),
		tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key},
	}
}

// tlsBroker is the TLS side of a broker.
type tlsBroker struct {
	mu    sync.Mutex
	cert  tls.Certificate
	conns []net.Conn
}

func (b *tlsBroker) certificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.conns = append(b.conns, hello.Conn)
	return new(b.cert), nil
}

// roll closes all connections, and answers new ones with a certificate of ca.
func (b *tlsBroker) roll(ca authority) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, conn := range b.conns {
		_ = conn.Close() // the client may have closed it
	}
	b.cert, b.conns = ca.broker, nil
}

// Strimzi first adds the new CA as ca.crt and renames the old one. Then it restarts the brokers twice: with their old
// certificates, and with new ones. At last it removes the old CA.
func TestAReplacedCAIsUsedWithoutARestart(t *testing.T) {
	t.Parallel()
	pg, dir := harness.Postgres(t), t.TempDir()
	first, second, third := newAuthority(t), newAuthority(t), newAuthority(t)
	broker := &tlsBroker{cert: first.broker}
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.TLS(&tls.Config{GetCertificate: broker.certificate}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Close)
	store := func(name string, text []byte) {
		temporary := filepath.Join(dir, "new")
		if err := errors.Join(os.WriteFile(temporary, text, 0o600), os.Rename(temporary, filepath.Join(dir, name))); err != nil {
			t.Fatal(err)
		}
	}
	store("ca.crt", first.pem)
	pg.Exec(`CREATE TABLE t (id int PRIMARY KEY)`)
	p := harness.Start(t, map[string]any{
		"name": "ca", "admin": map[string]any{"listen": ""}, "source": map[string]any{"dsn": pg.DSN()},
		"topics": map[string]any{"partitions": 1},
		"kafka":  map[string]any{"brokers": cluster.ListenAddrs(), "tls": map[string]any{"ca": dir}},
	})
	all := x509.NewCertPool()
	all.AppendCertsFromPEM(slices.Concat(first.pem, second.pem, third.pem))
	consumer, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...), kgo.DialTLSConfig(&tls.Config{RootCAs: all}),
		kgo.ConsumeTopics("ca.public.t"), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.MetadataMaxAge(time.Second), kgo.FetchMaxWait(100*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	defer consumer.Close()
	rows, keys := 0, map[string]bool{}
	insert := func() { rows++; pg.Exec(`INSERT INTO t VALUES ($1)`, rows) }
	delivered := func(when string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), harness.DefaultTimeout)
		defer cancel()
		for len(keys) < rows {
			for _, r := range consumer.PollFetches(ctx).Records() {
				if keys[string(r.Key)] {
					t.Fatalf("%s: %s was sent twice", when, r.Key)
				}
				keys[string(r.Key)] = true
			}
			if ctx.Err() != nil {
				t.Fatalf("%s: %d of %d rows were delivered", when, len(keys), rows)
			}
		}
	}
	insert()
	delivered("at the start")

	store("ca-2030-01-02T03-04-05Z.crt", first.pem)
	store("ca.crt", second.pem)
	for _, ca := range []authority{first, second} {
		broker.roll(ca)
		insert()
		delivered("with both CAs")
	}

	// If the file lags behind the broker, the connector waits for it.
	logged := len(p.Lines())
	broker.roll(third)
	insert()
	p.WaitLogAfter(logged, harness.DefaultTimeout, harness.Text(x509.UnknownAuthorityError{}.Error()))
	store("ca.crt", third.pem)
	delivered("with the replaced file")
}
