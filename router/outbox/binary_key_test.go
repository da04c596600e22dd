package outbox

import "testing"

func TestABinaryKeyHasTheBytesOfItsColumn(t *testing.T) {
	rel := relationOf(t, "outbox", "id int", "event_type text", "payload text", "partition_key bytea")
	for name, c := range map[string]struct {
		o           Options
		value, want string
	}{
		"off":               {Options{}, `\x6fff`, `\x6fff`},
		"on":                {Options{BinaryKey: true}, `\x6fff`, "o\xff"},
		"empty":             {Options{BinaryKey: true}, `\x`, ""},
		"NULL":              {Options{BinaryKey: true, Key: "{partition_key}"}, null, "1"},
		"the column alone":  {Options{BinaryKey: true, Key: "{partition_key}"}, `\x6fff`, "o\xff"},
		"a longer template": {Options{BinaryKey: true, Key: "k{partition_key}"}, `\x6fff`, `k\x6fff`},
		"JSON":              {Options{BinaryKey: true, JSONKey: true}, `\x6fff`, `"b/8="`},
	} {
		var ev Event
		err := mustPlan(t, rel, c.o).AppendEvent(&ev, new(Scratch), rowOf("1", "made", "x", c.value))
		if err != nil || ev.Key == nil || string(ev.Key) != c.want {
			t.Errorf("%s: the key is %q (%v), want %q", name, ev.Key, err, c.want)
		}
	}
}
