package e2e

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestTheRecordsOfAnUpdateAndADeleteAreAsShown(t *testing.T) {
	t.Parallel()
	harness.SkipInShort(t)
	r := &docReader{t: t, dir: t.TempDir()}
	r.db().Exec("DROP TABLE orders; CREATE TABLE orders (id int PRIMARY KEY, total numeric(10,2)); INSERT INTO orders VALUES (1, 12.5)")
	r.firstRun("")
	r.pg.Exec("UPDATE orders SET total = 15; DELETE FROM orders")
	r.sh("walrelay run -c shop.yaml")
	var values string
	for line := range strings.Lines(r.sh("walrelay tail -c shop.yaml -o json --log-level error orders")) {
		var record struct{ Value json.RawMessage }
		r.must(json.Unmarshal([]byte(line), &record))
		values += string(record.Value) + "\n"
	}
	shown := (&newUser{t: t}).blocks("docs/reference/records.md", "## Table changes", "text")[0]
	if !hasLines(values, shown) {
		t.Errorf("the page shows\n%sbut the values are\n%s", shown, values)
	}
}
