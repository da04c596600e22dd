package find

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/tables/verify"
	"github.com/walrelay/walrelay/replication"
)

func TestARecordShowsOnlyWhatMayBeSentToday(t *testing.T) {
	const envelope = `{"before":{"id":1,"email":"clear"},"after":{"id":1,"email":"hash","old":"clear"},"source":{},"op":"u"}`
	const shown = `{"before":{"id":1},"after":{"id":1,"email":"hash"},"source":{},"op":"u"}`
	for name, c := range map[string]struct {
		format      verify.Format
		value, want string
	}{
		"envelope":          {verify.Format{}, envelope, shown},
		"with a schema":     {verify.Format{Schemas: true}, `{"schema":{"default":"clear"},"payload":` + envelope + `}`, shown},
		"bare":              {verify.Format{Bare: true, Added: []string{"__op"}}, `{"id":1,"old":"clear","__op":"c"}`, `{"id":1,"__op":"c"}`},
		"formerly bare":     {verify.Format{}, `{"id":1,"old":"clear"}`, ""},
		"formerly envelope": {verify.Format{Bare: true}, envelope, "{}"},
		"no JSON":           {verify.Format{}, "clear", ""},
	} {
		v := visible{format: c.format, unhidden: []string{"id"}, current: [][]byte{[]byte(`{"id":1,"email":"hash"}`)}}
		if got := v.record(&kgo.Record{Value: []byte(c.value)}).Value; string(got) != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestAKeyIsAValueOrNamesEachOfItsColumns(t *testing.T) {
	rel := &replication.Relation{Columns: []replication.Column{{Name: "a"}, {Name: "b"}, {Name: "secret"}}}
	one, two := []string{"a"}, []string{"a", "b"}
	for _, c := range []struct{ key, args, want []string }{
		{one, []string{"YWJj=="}, []string{"YWJj=="}},
		{one, []string{"a=secret=x"}, []string{"secret=x"}},
		{one, []string{"a="}, []string{""}},
		{two, []string{"b=2", "a=1"}, []string{"1", "2"}},
		{one, []string{"secret=x"}, nil},
		{one, []string{"1", "2"}, nil},
		{two, []string{"1", "2"}, nil},
		{two, []string{"a=1", "a=2"}, nil},
		{two, []string{"a=1", "b=2", "secret=x"}, nil},
	} {
		got, err := parseKey(c.args, rel, c.key)
		if !slices.Equal(got, c.want) || (err != nil) != (c.want == nil) {
			t.Errorf("%q for the key %q: got %q, %v", c.args, c.key, got, err)
		}
	}
}
