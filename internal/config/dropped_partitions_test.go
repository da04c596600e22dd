package config

import (
	"strings"
	"testing"
)

func TestMistakesInDroppedPartitionsAreReportedAndTheirRemediesWork(t *testing.T) {
	parse := func(source string) error {
		_, err := Parse([]byte("name: a\nkafka: {brokers: [\"k:9092\"]}\noutbox: [{table: public.outbox}]\n"+
			"source: {dsn: \"postgres://db/a\", dropped-partitions: "+source+"}"), nil, nil)
		return err
	}
	for _, tt := range []struct{ wrong, right, problem string }{
		{"{public.t: drop}", "{public.t: delete}", "write keep or delete"},
		{"{public.t: warn}", "{}", "write keep or delete, or remove the entry"},
		{"{public.t: delete}, skip: [truncate]", "{public.t: keep}, skip: [truncate]", "contradicts source.skip"},
		{"{public.outbox: keep}", `{"public.*": keep, public.t: delete}`, "is an outbox table"},
	} {
		if err := parse(tt.wrong); err == nil || !strings.Contains(err.Error(), tt.problem) {
			t.Errorf("%s: %v, want %q", tt.wrong, err, tt.problem)
		}
		if err := parse(tt.right); err != nil {
			t.Errorf("%s: %v", tt.right, err)
		}
	}
}
