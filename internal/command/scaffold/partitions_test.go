package scaffold

import (
	"fmt"
	"testing"

	"github.com/walrelay/walrelay/internal/config"
)

func TestPartitionsFollowTheTablesLoads(t *testing.T) {
	for small, want := range map[int]map[string]int{
		3:   {"public.t0": 6, "public.large": 6, "public.busy: #1": 12, "public.huge": 24, "public.outbox": 6},
		300: {"public.t0": 1, "public.large": 3, "public.busy: #1": 12, "public.huge": 24, "public.outbox": 6},
	} {
		d := Draft{
			Name: "shop", DSN: "postgres://db/shop", Tables: []string{"public.*"}, Brokers: []string{"kafka:9092"},
			Outbox: []string{"public.outbox"},
			loads: []load{
				{table: "public.large", bytes: 5 << 30}, {table: "public.busy: #1", changes: 700},
				{table: "public.huge", bytes: 1 << 40}, {table: "public.outbox", outbox: true},
			},
		}
		for i := range small {
			d.loads = append(d.loads, load{table: fmt.Sprint("public.t", i), bytes: 1 << 20, changes: 1})
		}
		c, err := config.Parse(d.YAML(), func(string) (string, bool) { return "", false }, config.ReadReference)
		if err != nil {
			t.Fatalf("%v\n%s", err, d.YAML())
		}
		for table, count := range want {
			if got := c.Topics.For(table).Partitions; got != count {
				t.Errorf("beside %d small tables, %s gets %d partitions, want %d", small, table, got, count)
			}
		}
	}
}
