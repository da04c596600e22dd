package verify

import (
	"bytes"
	"testing"
)

func TestValuesCompareWhateverTheirSpelling(t *testing.T) {
	s := &spelling{types: map[string]string{`"real"`: "float4", `"map"`: "hstore"}}
	for _, c := range []struct {
		column, topic, table string
		equal                bool
	}{
		{"v", `6.09E-5`, `6.09e-05`, true},
		{"v", `-1.0E7`, `-10000000.0`, true},
		{"v", `1.0E23`, `9.999999999999999e+22`, true},
		{"v", `12.5`, `12.50`, true}, // decimal-handling: double
		{"v", `[1.0E-5,null,"NaN"]`, `[1e-05,null,"NaN"]`, true},
		{"v", `{"x":1.0E10,"y":2.0}`, `{"x":10000000000.0,"y":2.0}`, true},
		{"v", `0.1`, `0.10000000000000002`, false},
		{"v", `1.23456792E8`, `1.2345679e+08`, false},
		{"v", `9007199254740993`, `9007199254740992`, false},
		{"v", `4`, `4.0`, false},
		{"v", `"1.50"`, `"1.5"`, false},
		{"v", `"{\"n\": 6.09E-5}"`, `"{\"n\": 6.09e-05}"`, false},
		{"real", `1.23456792E8`, `1.2345679e+08`, true},
		{"real", `[1.4E-45,null,"-Infinity",-0.0]`, `[1e-45,null,"-Infinity",-0.0]`, true},
		{"real", `1.0000001`, `1.0`, false},
		{"real", `0.123456789012`, `0.12345679`, false},
		{"real", `"1.50"`, `"1.5"`, false}, // masked
		{"v", `"\uD83D\uDE00 \u001F\b\f"`, `"😀 \u001f\u0008\u000c"`, true},
		{"v", `"\\uD83D"`, `"\\ud83d"`, false},
		{"v", `"\u"`, `"u"`, false},
		{"map", `"{\"a\":null,\"bb\":\"1\"}"`, `"{\"bb\":\"1\",\"a\":null}"`, true},
		{"map", `{"a":"2","bb":"1"}`, `{"bb":"1","a":"2"}`, true},
		{"map", `{"a":null}`, `{"a":""}`, false},
		{"map", `{"a":"1"}`, `"{\"a\":\"1\"}"`, false},
		{"v", `"{\"a\":1,\"b\":2}"`, `"{\"b\":2,\"a\":1}"`, false},
	} {
		spelled := func(value string) []byte { return s.row(new([]byte), []byte(`{"`+c.column+`":`+value+`}`)) }
		if a, b := spelled(c.topic), spelled(c.table); bytes.Equal(a, b) != c.equal {
			t.Errorf("%s and %s became %s and %s; they should be equal: %t", c.topic, c.table, a, b, c.equal)
		}
	}
}

func TestDecimalsOfARegistryFormatKeepEveryDigit(t *testing.T) {
	const row = `{"price":12345678901234567890.01}`
	if got := (&spelling{decoded: true}).row(new([]byte), []byte(row)); string(got) != row {
		t.Errorf("got %s", got)
	}
}

func TestRecordsAreRespelledWithAndWithoutAKey(t *testing.T) {
	const java, ours = `{"v":1.0E-5}`, `{"v":1e-05}`
	b := newBed(t, 1<<20, onlyLook())
	b.s.spelling = &spelling{}
	b.record("10-0", "1", value("c", ours, 50))
	b.row("1", java)
	b.want()

	b = newBed(t, 1<<20, onlyLook())
	b.s.spelling, b.s.keyless, b.c.compareKey = &spelling{}, true, compareKeyless(true)
	b.record("", "", value("c", java, 50))
	b.record("10-0", "", value("d", ours, 51))
	b.want()
}

func TestAnUnwrappedNullIsADelete(t *testing.T) {
	for name, wrap := range map[string]func(string) string{
		"plain":   func(payload string) string { return payload },
		"schemas": func(payload string) string { return `{"schema":{"type":"struct"},"payload":` + payload + `}` },
	} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t, 1<<20, onlyLook())
			b.s.format = Format{Bare: true, Schemas: name == "schemas"}
			for _, key := range []string{"1", "2"} {
				b.record("", key, wrap(`{"id":`+key+`}`))
				b.record("", key, wrap("null"))
			}
			b.record("", "3", wrap("nul"))
			b.row("2", `{"id":2}`)
			b.want("missing 2", "unreadable 3")
		})
	}
}

func TestNullIsARowOfATableWithoutColumns(t *testing.T) {
	b := newBed(t, 1<<20, onlyLook())
	b.s.format.Bare, b.s.noColumns, b.s.keyless, b.c.compareKey = true, true, true, compareKeyless(false)
	b.record("10-0", "", "null")
	b.row("{}", "")
	b.want()
}

func TestOnlyTheQuotingOfAnEventIsRespelled(t *testing.T) {
	equal := func(respells bool, a, b string) bool {
		e := &events{respells: respells}
		return bytes.Equal(e.appendSpelled(nil, nil, []byte(a)), e.appendSpelled(nil, nil, []byte(b)))
	}
	const java, ours = `"{\"a\": \"\uD83D\uDE00\"}"`, `"{\"a\": \"😀\"}"`
	if !equal(true, java, ours) || equal(false, java, ours) {
		t.Error("escapes should be equal only in a quoted payload")
	}
	if equal(true, `"{\"n\": 1.10}"`, `"{\"n\": 1.1}"`) {
		t.Error("a payload's numbers were respelled")
	}
}
