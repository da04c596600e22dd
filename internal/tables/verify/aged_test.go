package verify

import "testing"

func TestRetentionHidesOnlyWhatMayHaveExpired(t *testing.T) {
	b := newBed(t, 1<<20, onlyLook())
	b.c.retention = retention{hides: true, keepsRecent: true}
	b.row("old", `{"v":1}`)
	b.record("10-0", "partial", value("u", `{"v":1}`, 50))
	b.row("partial", `{"v":1,"x":"big"}`)
	b.record("11-0", "wrong", value("u", `{"v":2}`, 50))
	b.row("wrong", `{"v":1,"x":"big"}`)
	if err := b.k.put(b.k.hash([]byte("new")), row{key: []byte("new"), value: []byte("{}"), recent: true}); err != nil {
		t.Fatal(err)
	}
	b.run()
	if r := b.c.report; r.unknown != 2 || r.Missing != 1 || r.Differing != 1 || r.Equal != 0 {
		t.Errorf("%+v", r)
	}
}

func TestAValueThatCompactionWillRemoveIsNotEqual(t *testing.T) {
	for promised, want := range map[bool][2]int64{false: {1, 0}, true: {0, 1}} {
		b := newBed(t, 1<<20, onlyLook())
		b.c.compaction = compaction{active: true, promised: promised, superseded: newKeySet(10)}
		for _, key := range []string{"last", "superseded"} {
			b.record("10-0", key, value("c", `{"v":1,"x":"big"}`, 50))
			b.record("11-0", key, value("u", `{"v":2}`, 51))
			b.row(key, `{"v":2,"x":"big","added":null}`)
		}
		b.record("12-0", "superseded", value("u", `{"v":3,"x":"big"}`, 250))
		b.run()
		if got := [2]int64{b.c.report.perishable, b.c.report.Differing}; got != want {
			t.Errorf("promised %t: %v rows are perishable and differing, want %v", promised, got, want)
		}
	}
}
