package scaffold

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/config"
)

func TestTheAnswersForProductionReachTheFile(t *testing.T) {
	for answers, want := range map[string]string{
		"keep lz4":          "map[] lz4",
		"purge delete gzip": "map[*.*:delete] gzip",
	} {
		d := Draft{
			Name: "shop", DSN: "postgres://db/shop", Tables: []string{"public.*"}, Brokers: []string{"k:9092"},
			loads: []load{{table: "public.visits", partitioned: true}},
		}
		left := strings.Fields(answers)
		d.AskForProduction(func(_, _ string) (answer string) {
			answer, left = left[0], left[1:]
			return answer
		})
		c, err := config.Parse(d.YAML(), nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		got := fmt.Sprint(c.Source.DroppedPartitions, " ", c.Kafka.Compression)
		if got != want {
			t.Errorf("%s: %s, want %s", answers, got, want)
		}
	}
}
