package outbox

import (
	"testing"
	"time"
)

func TestATimeIsParsedWithAndWithoutAZone(t *testing.T) {
	noon := time.Date(2026, 3, 4, 12, 0, 5, 0, time.UTC)
	for text, want := range map[string]time.Time{
		"2026-03-04 12:00:05": noon, "2026-03-04 12:00:05.000012+00": noon.Add(12 * time.Microsecond),
		"2026-03-04": {}, "infinity": {}, "0044-03-15 12:00:00+00 BC": {}, "2026-03-04 12:00:05+01": {},
	} {
		if got, ok := ParseTime(text); !got.Equal(want) || ok == want.IsZero() {
			t.Errorf("%s: got %s, %t", text, got, ok)
		}
	}
}
