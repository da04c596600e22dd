package scaffold

import (
	"maps"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/config"
)

func draftFor(job string) Draft {
	d := Draft{Name: "shop", DSN: "postgres://db/shop", Brokers: []string{"kafka:9092"}, Tables: []string{"public.*"}}
	d.SetJob(job)
	return d
}

func parseFile(t *testing.T, file string) config.Config {
	c, err := config.Parse([]byte(file), nil, nil)
	if err != nil {
		t.Fatalf("%v\n%s", err, file)
	}
	return c
}

func TestAWarehouseIsOfferedFullOnlyWithoutCompaction(t *testing.T) {
	const table = "public.a: #b"
	accept := strings.NewReplacer("  # replica-identity:", "  replica-identity:", `  #   "`, `    "`)
	for uncompacted, offered := range map[bool]map[string]string{false: nil, true: {table: "full"}} {
		d := draftFor(ForWarehouse)
		d.production.uncompacted = uncompacted
		d.warehouse = warehouse{large: []string{table}, keyless: []string{"public.two\nlines"}}
		if got := parseFile(t, string(d.YAML())).Source.ReplicaIdentity; len(got) > 0 {
			t.Errorf("the file sets the identities %v", got)
		}
		if got := parseFile(t, accept.Replace(string(d.YAML()))).Source.ReplicaIdentity; !maps.Equal(got, offered) {
			t.Errorf("the file offers %v, want %v", got, offered)
		}
	}
}
