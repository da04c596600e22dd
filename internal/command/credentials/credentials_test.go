package credentials

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/kafka"
)

const rdsDSN = "dsn: 'postgres://u@shop.abc.eu-west-1.rds.amazonaws.com/shop'"

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func load(t *testing.T, source, sasl string) *Provider {
	t.Helper()
	path := filepath.Join(t.TempDir(), "c.yaml")
	write(t, path, fmt.Sprintf("{name: shop, source: {%s}, kafka: {brokers: ['%s'], sasl: {%s}}}", source, broker, sasl))
	c, err := config.Load(path, os.LookupEnv)
	if err != nil {
		t.Fatal(err)
	}
	return New(c, zerolog.Nop())
}

const broker = "b-1.kafka.eu-west-1.amazonaws.com:9098"

// sent returns what a new connection would send: the first SASL message if there is one, or else the database login.
func sent(ctx context.Context, p *Provider) (string, error) {
	if m := p.SASL(); m != nil {
		_, message, err := m[0].Authenticate(ctx, broker)
		return string(message), err
	}
	l := parseLogin(p.initial.Source.DSN)
	l.TLS = true
	l, err := p.login(ctx, l)
	return l.User + ":" + l.Password, err
}

// issuer imitates the token endpoints of all providers. Its tokens are numbered and expire after 40 seconds.
type issuer struct {
	issued  atomic.Int32
	refuse  atomic.Bool
	request atomic.Value // the last one, as text
}

// startIssuer points every library to a new issuer, and hides the identities of the machine.
func startIssuer(t *testing.T) *issuer {
	i := &issuer{}
	s := httptest.NewServer(i)
	t.Cleanup(s.Close)
	for _, entry := range os.Environ() {
		name, _, _ := strings.Cut(entry, "=")
		switch prefix, _, _ := strings.Cut(name, "_"); prefix {
		case "AWS", "AZURE", "GOOGLE", "CLOUDSDK", "IDENTITY", "IMDS", "MSI":
			t.Setenv(name, "") // restores the value after the test
			_ = os.Unsetenv(name)
		}
	}
	for name, value := range map[string]string{
		"HOME": t.TempDir(), "ISSUER": s.URL, "GCE_METADATA_HOST": s.Listener.Addr().String(),
		"AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull, "AWS_EC2_METADATA_DISABLED": "true",
		"AWS_CONTAINER_CREDENTIALS_FULL_URI": s.URL + "/aws", "AWS_ENDPOINT_URL": s.URL,
		"AZURE_TOKEN_CREDENTIALS": "ManagedIdentityCredential", "IDENTITY_ENDPOINT": s.URL, "IDENTITY_HEADER": "h",
	} {
		t.Setenv(name, value)
	}
	return i
}

func (i *issuer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if strings.HasSuffix(r.URL.Path, "/project-id") {
		return
	}
	_ = r.ParseForm()
	user, password, _ := r.BasicAuth()
	i.request.Store(fmt.Sprintln(r.URL.Path, user, password, r.Form))
	w.Header().Set("Content-Type", "application/json")
	n, expires := i.issued.Add(1), time.Now().Add(40*time.Second).UTC()
	switch {
	case i.refuse.Load():
		w.WriteHeader(http.StatusBadRequest)
		fmt.Fprint(w, `{"error": "invalid_client", "echo": "s3cr3t"}`)
	case r.URL.Path == "/aws":
		fmt.Fprintf(w, `{"AccessKeyId": "A", "SecretAccessKey": "S", "Token": "token-%d", "Expiration": %q}`,
			n, expires.Format(time.RFC3339))
	case r.Form.Get("Action") == "AssumeRole":
		fmt.Fprintf(w, `<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>ROLE</AccessKeyId>
			<SecretAccessKey>S</SecretAccessKey><SessionToken>token-%d</SessionToken><Expiration>%s</Expiration>
			</Credentials></AssumeRoleResult></AssumeRoleResponse>`, n, expires.Format(time.RFC3339))
	default:
		fmt.Fprintf(w, `{"access_token": "token-%d", "token_type": "Bearer", "expires_in": 40}`, n)
	}
}

func TestTokensOfEachProviderAreRenewed(t *testing.T) {
	const bearer, msk = "mechanism: oauthbearer, ", "mechanism: aws-msk-iam, "
	for _, tt := range []struct{ source, sasl, request, sent string }{
		{"iam: aws-rds", "", "/aws", "eu-west-1%2Frds-db"},
		{"iam: azure", "", "ossrdbms-aad", "u:token-"},
		{"iam: gcp", "", "sqlservice.login", "u:token-"},
		{"", msk, "/aws", "eu-west-1/kafka-cluster"},
		{"", msk + "access-key: a, secret-key: s, role-arn: r, external-id: e",
			"ExternalId:[e] RoleArn:[r] RoleSessionName:[walrelay]", "ROLE/"},
		{"", bearer + "iam: azure", "https://b-1.kafka", "Bearer token-"},
		{"", bearer + "iam: gcp, username: me", "cloud-platform", "Bearer eyJ"},
		{"", bearer + "token-url: '${ISSUER}', client-id: id, client-secret: s3cr3t, scope: a b, extensions: {k: v}",
			"id s3cr3t map[grant_type:[client_credentials] scope:[a b]]", "k=v"},
		{"", bearer + "token-url: '${ISSUER}', client-id: id, client-secret: s3cr3t, audience: k", "audience:[k]", "Bearer"},
	} {
		t.Run(tt.source+tt.sasl, func(t *testing.T) {
			i := startIssuer(t)
			p, now := load(t, rdsDSN+", "+tt.source, tt.sasl), time.Now()
			c := p.source
			if tt.sasl != "" {
				c = p.kafka
			}
			c.now = func() time.Time { return now }
			want := func(token string) {
				t.Helper()
				if p.initial.Kafka.SASL.IAM == config.IAMGCP {
					token = "." + base64.RawURLEncoding.EncodeToString([]byte(token))
				}
				got, err := sent(t.Context(), p)
				if err != nil || !strings.Contains(got, token) || !strings.Contains(got, tt.sent) {
					t.Fatalf("sent %q, %v; want %s and %s", got, err, token, tt.sent)
				}
			}
			want("token-1")
			want("token-1")
			if got := fmt.Sprint(i.request.Load()); !strings.Contains(got, tt.request) {
				t.Errorf("the request %s lacks %s", got, tt.request)
			}
			now = c.expires().Add(-10 * time.Second)
			want("token-2")
			wantMetric(t, p, c.expires().Unix())

			i.refuse.Store(true)
			now = c.expires().Add(-time.Second)
			want("token-2")
			now = c.expires()
			_, err := sent(t.Context(), p)
			if err == nil || strings.Contains(err.Error(), "s3cr3t") || kafka.CredentialsRefused(err) != (tt.sasl != "") {
				t.Errorf("after the expiry: %v", err)
			}
			t.Log(err)
		})
	}
}

func TestATokenServersOutageIsNoWrongConfiguration(t *testing.T) {
	var status atomic.Int32
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(int(status.Load()))
	}))
	defer s.Close()
	p := load(t, rdsDSN, "mechanism: oauthbearer, client-id: id, client-secret: s, token-url: '"+s.URL+"'")
	for code, wrong := range map[int32]bool{401: true, 404: true, 429: false, 503: false} {
		status.Store(code)
		if _, err := sent(t.Context(), p); err == nil || kafka.IsConfiguration(err) != wrong ||
			strings.Contains(err.Error(), "client-secret") != wrong {
			t.Errorf("status %d: %v", code, err)
		}
	}
}

func wantMetric(t *testing.T, p *Provider, want int64) {
	t.Helper()
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(p)
	got, err := registry.Gather()
	if err != nil || len(got) != 1 || len(got[0].Metric) != 1 || got[0].Metric[0].Gauge.GetValue() != float64(want) {
		t.Errorf("the metrics are %v, %v; want one of %d", got, err, want)
	}
}

func TestRenewalNeedsNoConnectionAndOutlastsAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start, calls := time.Now(), ""
		c := &cache{now: time.Now, log: zerolog.Nop(), fetch: func(context.Context) (token, error) {
			at := int(time.Since(start).Seconds())
			calls += strconv.Itoa(at) + " "
			if at > 4 && at < 60 {
				return token{}, errors.New("down")
			}
			return token{expires: time.Now().Add(8 * time.Second)}, nil
		}}
		ctx, cancel := context.WithTimeout(t.Context(), 78*time.Second)
		defer cancel()
		_, _ = c.get(ctx)
		c.renew(ctx)
		if want := "0 4 8 10 11 12 72 76 "; calls != want {
			t.Errorf("fetched at seconds %s, want %s", calls, want)
		}
	})
}

func TestFilesAndCommandsAreReadForEachConnection(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, tt := range []struct{ source, sasl string }{
		{"dsn: 'postgres://u:${file:secret}@db/shop'", ""},
		{"host: db, user: '${file:secret}'", ""},
		{"host: db, password-command: [sh, -c, 'test $WALRELAY_DB_HOST = db && cat secret']", ""},
		{rdsDSN, "mechanism: plain, username: u, password: '${file:secret}'"},
		{rdsDSN, "mechanism: scram-sha-256, username: '${file:secret}', password: p"},
		{rdsDSN, "mechanism: oauthbearer, token: '${file:secret}'"},
		{rdsDSN, "mechanism: oauthbearer, token-command: [cat, secret]"},
	} {
		write(t, "secret", "initial")
		p := load(t, tt.source, tt.sasl)
		for _, secret := range []string{"first", "sec@nd/"} {
			write(t, "secret", secret+"\n")
			if got, err := sent(t.Context(), p); err != nil || !strings.Contains(got, secret) {
				t.Errorf("%v: sent %q, %v; want %s", tt, got, err, secret)
			}
		}
	}
}

func TestEachServerGetsOnlyItsOwnPassword(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "dsn", "host=primary password=old")
	p := load(t, "dsn: host=standby password=other, primary-dsn: '${file:dsn}'", "")
	for _, tt := range [][2]string{{"host=primary password=new", "new"}, {"", "new"}, {"host=x password=x", "old"}} {
		write(t, "dsn", tt[0])
		if l, err := p.login(t.Context(), parseLogin(p.initial.Source.PrimaryDSN)); err != nil || l.Password != tt[1] {
			t.Errorf("with %q: %q, %v; want %s", tt[0], l.Password, err, tt[1])
		}
	}
}

func TestTheReplicaGetsItsRotatedPassword(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "dsn", "host=replica password=old")
	p := load(t, "dsn: host=primary password=other}, snapshot: {dsn: '${file:dsn}'", "")
	write(t, "dsn", "host=replica password=new")
	if l, err := p.login(t.Context(), parseLogin(p.initial.Snapshot.DSN)); err != nil || l.Password != "new" {
		t.Errorf("password %q, %v; want the new one", l.Password, err)
	}
}

func TestCommandsRevealNothing(t *testing.T) {
	for _, script := range []string{"echo s3cr3t; echo s3cr3t >&2; exit 3", "echo s3cr3t; echo more", ": s3cr3t"} {
		p := load(t, "host: db, password-command: [sh, -c, '"+script+"']", "")
		var printed strings.Builder
		_ = p.initial.Print(&printed)
		if _, err := sent(t.Context(), p); err == nil || strings.Contains(err.Error()+printed.String(), "s3cr3t") {
			t.Errorf("%s: %v\n%s", script, err, &printed)
		}
	}
}

func TestTheExpiryOfAGivenJWTIsReported(t *testing.T) {
	claims := base64.RawURLEncoding.EncodeToString([]byte(`{"exp": 1234}`))
	wantMetric(t, load(t, rdsDSN, "mechanism: oauthbearer, token: h."+claims+".s"), 1234)
}
