package verify

import (
	"bytes"
	"hash/maphash"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/tables/audit"
)

func TestTheFirstPassDecidesRecordsFromBeforeColumnsWereAddedOrDropped(t *testing.T) {
	const current = `{"id":1,"big":null,"gift":false}`
	for name, c := range map[string]struct {
		records []string
		want    bool
	}{
		"added without a default": {[]string{`{"id":1,"gift":false}`}, true},
		"added with a default":    {[]string{`{"id":1}`}, false},
		"dropped":                 {[]string{`{"id":1,"old":2,"gift":false}`}, true},
		"another value":           {[]string{`{"id":1,"gift":true}`}, false},
		"an omitted large value":  {[]string{`{"id":1,"big":"x"}`, `{"id":1,"gift":false}`}, false},
	} {
		p := &tablePass{run: &run{}, pass: pass{seed: maphash.MakeSeed(), digests: true}}
		p.audit = &auditPass{round: &round{task: audit.Task{Search: &audit.Search{}}}}
		for range 3 {
			p.auditRow([]byte(current))
		}
		s := &records{pass: p.pass, comparer: &p.comparison}
		var live []change
		for _, text := range c.records {
			live = append(live, change{row: bytes.Clone(s.rowDigest(&change{row: []byte(text)}))})
		}
		if got := hasDigest(live, len(live), []row{{value: p.digest(&p.hashed, []byte(current))}}); got != c.want {
			t.Errorf("%s: equal is %t", name, got)
		}
	}
}

func TestARowIsTakenAsItIsOnlyIfCompletingItChangesNothing(t *testing.T) {
	y := &completer{}
	y.sample([]byte(`{"id":1,"doc":{"a":"}"},"n":"x"}`), nil)
	y.columns[2].placeholder = []byte(`"unchanged"`)
	members := []string{
		`"id":1`, `"id": 1`, `"doc":{"a":"}"}`, `"doc":` + trimmedValue, `"n":"x"`, `"n":"unchanged"`, `"n":`, `"no":2`,
	}
	random, taken := rand.New(rand.NewPCG(1, 1)), 0
	for range 20_000 {
		var list []string
		for range random.IntN(5) {
			list = append(list, members[random.IntN(len(members))])
		}
		row := []byte("{" + strings.Join(list, ",") + []string{"}", "}", " }", ""}[random.IntN(4)])
		want := y.complete(row) == 0 && bytes.Equal(y.whole, row)
		if y.isComplete(row) != want {
			t.Fatalf("%s: want %t", row, want)
		}
		if want {
			taken++
		}
	}
	if taken == 0 {
		t.Error("no row was complete")
	}
}
