package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// In Debezium, an exclusion does not reach a table's children.
//
//test:extended
func TestMigrateKeepsSendingTheChildOfAnExcludedTable(t *testing.T) {
	t.Parallel()
	h := newHandover(t, harness.Kafka(t), map[string]string{"table.exclude.list": `public\.base`})
	h.pg.Exec(`CREATE TABLE base (n int PRIMARY KEY); CREATE TABLE child (PRIMARY KEY (n)) INHERITS (base);
		CREATE TABLE grandchild (PRIMARY KEY (n)) INHERITS (child)`)
	h.storeOffset(fmt.Sprintf(`"lsn":%s,"lsn_commit":%[1]s`, h.createSlot()))
	h.pg.Exec("INSERT INTO child VALUES (1); INSERT INTO grandchild VALUES (2)")

	h.migrate(0, "public.child inherits from an excluded table")
	translated := h.read("shop.yaml")
	h.write("shop.yaml", strings.ReplaceAll(translated, "public.child", "public.t"))
	h.migrate(4, "disagree on whether public.child is captured")
	h.write("shop.yaml", translated)
	h.catchUp()
	for _, table := range []string{"child", "grandchild"} {
		if got := len(h.kafka.Committed(t, h.name+".public."+table)); got != 1 {
			t.Errorf("%s has %d records, want 1", table, got)
		}
	}
}
