package e2e

import (
	"net/http"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// The table is set aside until its new name has a filter. It leaves the publication, so no change of it is seen.
//
//test:extended
func TestARenamedTableThatLosesItsFilterCountsAsDroppingChanges(t *testing.T) {
	t.Parallel()
	c := newScenario(t, harness.Major(max(15, harness.DefaultMajor(t))))
	c.pg.Exec("CREATE TABLE other (id int PRIMARY KEY); CREATE TABLE o (id int PRIMARY KEY)")
	c.set(yamlMap{
		"source": yamlMap{"rows": yamlMap{"public.o": "id > 0"}}, "snapshot": yamlMap{"mode": "initial"},
		"admin": yamlMap{"listen": "127.0.0.1:0"},
	}).start()
	release := c.holdPolls() // a poll that is under way would capture o2, and the refusal would have that name
	c.pg.Exec("ALTER TABLE o RENAME TO o2")
	release()
	harness.WaitFor(t, "the connector to be unready", harness.DefaultTimeout, func() (bool, error) {
		code, _ := c.proc.Admin().Get("/readyz")
		return code == http.StatusServiceUnavailable, nil
	})
	c.stop()
	c.expectCommand(4, "changes of public.o were dropped", "run", "--until-caught-up")

	c.set(yamlMap{"source": yamlMap{"rows": yamlMap{"public.o2": "id > 0"}}}).catchUp()
}

// The rename begins a repair, whose reads have the file's text beside the published filter.
func TestATableStaysCapturedAndFilteredAfterItsFiltersColumnIsRenamed(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TABLE o (id int PRIMARY KEY, status text); ALTER TABLE o REPLICA IDENTITY FULL;
		INSERT INTO o VALUES (1, 'paid'), (2, 'draft')`, harness.Major(max(15, harness.DefaultMajor(t))))
	b.set("source.rows", map[string]string{"public.o": "status <> 'draft'"})
	p := b.stream()
	b.wantIDs("o", []int{1})
	b.pg.Exec("ALTER TABLE o RENAME status TO state")
	b.wantIDs("o", []int{1, 1})
	b.pg.Exec("INSERT INTO o VALUES (3, 'draft'), (4, 'paid')")
	b.wantIDs("o", []int{1, 1, 4})
	if strings.Contains(p.Stderr(), logmsg.TableSetAside) {
		t.Error("the table was set aside")
	}
}
