package credentials

import (
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/dev/testcert"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/router/registry"
)

func TestVerifyCASkipsOnlyTheName(t *testing.T) {
	ca := testcert.New(t)
	for name, tt := range map[string]struct {
		certificate  tls.Certificate
		verify, want string
	}{
		"by default":        {ca.Issue("other", time.Hour), "", "tls.verify: ca"},
		"full":              {ca.Issue("other", time.Hour), "full", "tls.verify: ca"},
		"another name":      {ca.Issue("other", time.Hour), "ca", "<nil>"},
		"an intermediate":   {ca.Intermediate().Issue("other", time.Hour), "ca", "<nil>"},
		"expired":           {ca.Issue("other", -time.Hour), "ca", "expired"},
		"another authority": {testcert.New(t).Issue("other", time.Hour), "ca", "unknown authority"},
	} {
		var c config.Config
		c.Format.Registry.TLS = config.RegistryTLS{CA: ca.File(), Verify: tt.verify}
		c.Kafka.TLS = c.Format.Registry.TLS.Settings()
		p, server := New(c, zerolog.Nop()), &tls.Config{Certificates: []tls.Certificate{tt.certificate}}
		for peer, err := range map[string]error{"broker": pingBroker(t, p, server), "registry": pingRegistry(t, p, server)} {
			if !strings.Contains(fmt.Sprint(err), tt.want) {
				t.Errorf("%s, %s: got %v, want %s", name, peer, err, tt.want)
			}
		}
	}
}

func pingBroker(t *testing.T, p *Provider, server *tls.Config) error {
	fake, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.TLS(server))
	if err != nil {
		t.Fatal(err)
	}
	defer fake.Close()
	cl, err := kafka.NewAdminClient(kafka.ClientOptions{Brokers: fake.ListenAddrs(), ReloadTLS: p.KafkaTLS})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	return connect.PingKafka(t.Context(), cl, fake.ListenAddrs())
}

func pingRegistry(t *testing.T, p *Provider, server *tls.Config) error {
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "[]") }))
	s.TLS, s.Config.ErrorLog = server, log.New(io.Discard, "", 0)
	s.StartTLS()
	defer s.Close()
	return registry.New(registry.Options{URL: s.URL, Credentials: p.Registry}).Ping(t.Context())
}
