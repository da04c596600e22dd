package credentials

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/config"
)

func TestRegistryLogins(t *testing.T) {
	startIssuer(t)
	for login, want := range map[string]string{
		"":                         "map[]",
		"username: u, password: p": "map[Authorization:[Basic dTpw]]",
		"token: t, logical-cluster: c, identity-pool: i": "map[Authorization:[Bearer t] " +
			"Confluent-Identity-Pool-Id:[i] Target-Sr-Cluster:[c]]",
		"token-url: '${ISSUER}', client-id: c, client-secret: s": "map[Authorization:[Bearer token-1]]",
	} {
		path := filepath.Join(t.TempDir(), "c.yaml")
		write(t, path, "{name: shop, source: {dsn: 'host=db'}, kafka: {brokers: ['k:9092']}, "+
			"format: {schema-registry: {"+login+"}}}")
		c, err := config.Load(path, os.LookupEnv)
		if err != nil {
			t.Fatal(err)
		}
		p := New(c, zerolog.Nop())
		for range 2 { // a token is reused
			if got, _, err := p.Registry(); err != nil || fmt.Sprint(got) != want {
				t.Errorf("%s: got %v, want %s: %v", login, got, want, err)
			}
		}
	}
}
