package checkpoint

import (
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestEarlierFormsOfAMemberAreMigratedAtLoad(t *testing.T) {
	const repair = "; repair with: walrelay snapshot -c FILE --table 's.a b' --replace"
	missed := StaleMark{Reason: "missed", Text: "the stream may have missed changes of s.a b: it was away" + repair}
	truncate := StaleMark{Reason: "truncate",
		Text: "the topic of s.a b may have stale rows, because a truncate was not sent or its keys changed" + repair}
	for _, tt := range []struct {
		name, version, fields string
		want                  Member
	}{
		{"reread", "1.2", `"reread":"it was away"`, Member{Marks: []StaleMark{missed}}},
		{"stale", "1.2", `"stale":true`, Member{Marks: []StaleMark{truncate}}},
		{"reread and stale", "1.2", `"reread":"it was away","stale":true`, Member{Marks: []StaleMark{missed, truncate}}},
		{"stale with a mark", "1.3", `"stale":true,"marks":[{"reason":"key","text":"t","repairing":true}]`,
			Member{Marks: []StaleMark{{Reason: "key", Text: "t", Repairing: true}}}},
		{"stale with a repair", "1.3", `"stale":true,"repair":{"reason":"gap"}`, Member{Repair: &Repair{Reason: "gap"}}},
		{"a key without entries", "1.5", `"key":["id"]`, Member{Wrote: &Written{OID: 7, Key: []string{"id"}}}},
		{"a key with entries", "1.5", `"key":["id"],"entries":[{"publication":1}]`,
			Member{Key: []string{"id"}, Entries: []Entry{{Publication: 1}}}},
		{"a large topic", "1.11", `"marks":[{"reason":"waiting:large-topic","text":"t"}]`,
			Member{Marks: []StaleMark{{Reason: "waiting:large-table", Text: "t"}}}},
		{"a large topic and table", "1.11", `"marks":[{"reason":"waiting:large-topic"},{"reason":"waiting:large-table"}]`,
			Member{Marks: []StaleMark{{Reason: "waiting:large-table"}}}},
		{"advice with --dismiss", "1.13", `"marks":[{"reason":"deletes:gap","text":"or keep them with --dismiss"},` +
			`{"reason":"events cut","text":"run: walrelay snapshot -c FILE --dismiss --table 's.a b'"},` +
			`{"reason":"expired","text":"run: walrelay snapshot -c FILE --table 's.a b' --dismiss"}]`,
			Member{Marks: []StaleMark{
				{Reason: "deletes:gap", Text: "or keep them with: walrelay dismiss -c FILE repair-pending --table 's.a b'"},
				{Reason: "events cut", Text: "run: walrelay dismiss -c FILE events-missed --table 's.a b'"},
				{Reason: "expired", Text: "run: walrelay dismiss -c FILE keys-expired --table 's.a b'"},
			}}},
		{"the current format", "2.0", `"key":["id"],"marks":[{"reason":"key","text":"a name with --dismiss"}]`,
			Member{Key: []string{"id"}, Marks: []StaleMark{{Reason: "key", Text: "a name with --dismiss"}}}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tt.want.OID = 7
			record := fmt.Appendf(nil, `{"version":%q,"lsn":"0/1","state":0,"partitions":{},"members":{"s.a b":{"oid":7,%s}}}`,
				tt.version, tt.fields)
			var state, again Checkpoint
			if err := DecodeState(record, &state); err != nil {
				t.Fatal(err)
			}
			if err := DecodeState(EncodeState(nil, &state), &again); err != nil {
				t.Fatal(err)
			}
			_, _, delta, err := DecodePosition(record)
			if err != nil {
				t.Fatal(err)
			}
			for from, members := range map[string]map[string]Member{
				"state": state.Members, "position": delta.Members, "state that is written again": again.Members,
			} {
				if diff := cmp.Diff(tt.want, members["s.a b"]); diff != "" {
					t.Errorf("in the %s (-want +got):\n%s", from, diff)
				}
			}
		})
	}
}

func TestARequestForPartitionsGetsTheirOIDsAtLoad(t *testing.T) {
	const fields = `"tables":["s.a"],"where":"tableoid IN (16390, 16401)"`
	for id, want := range map[string][]uint32{"attach-1": {16390, 16401}, "20260101-1": nil} {
		r, err := DecodeRequest(id, []byte(`{"version":"1.2",`+fields+`}`))
		if diff := cmp.Diff(want, r.Parts); err != nil || diff != "" {
			t.Errorf("request record %s: %v (-want +got):\n%s", id, err, diff)
		}
		var c Checkpoint
		err = DecodeState([]byte(`{"version":"1.2","partitions":{},"tables":{"7":{"table":"s.a","state":"waiting","rows":0,`+
			`"request":{"id":"`+id+`",`+fields+`}}}}`), &c)
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(want, c.Tables[7].Request.Parts); diff != "" {
			t.Errorf("request %s of a table (-want +got):\n%s", id, diff)
		}
	}
}
