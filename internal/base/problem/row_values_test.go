package problem

import "testing"

func TestValuesAreHiddenAndNamesStay(t *testing.T) {
	const denied = `read t: ERROR: permission denied for table t (SQLSTATE 42501)`
	for _, c := range []struct{ text, want string }{
		{`event "a \"b\" c" of t: column "to" has "ada"`, `event (hidden) of t: column "to" has (hidden)`},
		{`topic name "ada@exam`, `topic name (hidden)`},
		{`key {"a":"}","b":{"c":7}}, position 1`, `key (hidden), position 1`},
		{`key {"a":7,"b":"cut …`, `key (hidden)`},
		{"mark t: ERROR: ada: over\nlimit (SQLSTATE P0001); retry", `mark t: ERROR: (hidden) (SQLSTATE P0001); retry`},
		{`read t: 错误: ada (SQLSTATE 22P02)`, `(hidden) (SQLSTATE 22P02)`},
		{denied + `; FEHLER: ada (SQLSTATE 23514)`, denied + `; FEHLER: (hidden) (SQLSTATE 23514)`},
	} {
		if got := HideValues(c.text); got != c.want || HideValues(got) != got {
			t.Errorf("%s:\ngot  %s\nwant %s", c.text, got, c.want)
		}
	}
}

func TestOtherMessagesKeepTheirQuotes(t *testing.T) {
	got := HideKnownValues(`such as event "7" (values found: "a", "b"); run ALTER TABLE "T" or write {"*.*": keep}`)
	if want := `such as event (hidden) (values found: (hidden)); run ALTER TABLE "T" or write {"*.*": keep}`; got != want {
		t.Errorf("got %s", got)
	}
}
