package scaffold

import (
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/config"
)

func TestTheFileForEventsIsOnlyAboutEvents(t *testing.T) {
	e := Recognize(tableOf("outbox", "id int, type text, aggregate_id text, payload json, published_at time"), false)
	d := Draft{Name: "shop", Outbox: []string{e.Table()}, entries: map[string]*Entry{e.Table(): e}}
	d.SetJob(ForEvents)
	d.AskAfter(func(string, string) string { return e.afterChoices()[1] })
	file := string(d.YAML())
	for text, want := range map[string]bool{
		"after: mark": true, `# topic: "outbox.event.{type}"`: true, "lose their order": true,
		"marked-inserts": false, "compact": false, "exclude": false,
	} {
		if strings.Contains(file, text) != want {
			t.Errorf("contains %q: want %t:\n%s", text, want, file)
		}
	}
}

func TestNamesFromTheDatabaseStayText(t *testing.T) {
	const busy = "public.log_${X}"
	d := Draft{
		Name: "shop", DSN: "postgres://db/shop", Brokers: []string{"${X}:9092"}, Tables: []string{"public.*"},
		loads: []load{{table: busy, bytes: 1 << 42, changes: 1e6}},
	}
	d.exclude([]string{"public.cache_${X}", "public.$${X}"}, "unlogged tables")
	c, err := config.Parse(d.YAML(), func(name string) (string, bool) { return "resolved", name == "X" }, nil)
	if err != nil {
		t.Fatal(err)
	}
	_, overridden := c.Topics.Overrides[busy]
	if !overridden || !slices.Equal(c.Source.Tables, d.Tables) || c.Kafka.Brokers[0] != "resolved:9092" {
		t.Errorf("tables %q, overrides %v, brokers %q", c.Source.Tables, c.Topics.Overrides, c.Kafka.Brokers)
	}
}
