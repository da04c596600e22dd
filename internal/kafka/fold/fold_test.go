package fold

import (
	"encoding/json"
	"testing"
)

// FuzzEnvelope compares the JSON scanning with encoding/json.
func FuzzEnvelope(f *testing.F) {
	f.Add([]byte(`{"before":null,"after":{"id":1,"v":"a\"b\\"},"op":"u","source":{"table":"t","tx_id":50}}`))
	f.Add([]byte(`{"payload":{"op":"c","after":{},"source":{"txId":7}}}`))
	f.Add([]byte(` { "a" : [1,{"b":"]"}] } `))
	f.Fuzz(func(t *testing.T, b []byte) {
		ParseEnvelope(b, true)
		ParseBare(b, false)
		ParseEnvelope(b, false)
		var want map[string]json.RawMessage
		if json.Unmarshal(b, &want) != nil || want == nil {
			return
		}
		got := map[string]string{}
		m := Object(b)
		for name, v, ok := m.Next(); ok; name, v, ok = m.Next() {
			var text string
			if err := json.Unmarshal(name, &text); err != nil {
				t.Fatal(err)
			}
			got[text] = string(v)
		}
		if m.Bad || len(got) != len(want) {
			t.Fatalf("%q: %d members, bad %t, want %d", b, len(got), m.Bad, len(want))
		}
		for name, v := range want {
			if got[name] != string(v) {
				t.Errorf("%q: member %q is %q, want %q", b, name, got[name], v)
			}
		}
	})
}
