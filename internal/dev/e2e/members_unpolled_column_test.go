package e2e

import "testing"

func TestTheValuesOfAColumnThatNoPollSawAreRepairedWhenItsNameReturns(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{"snapshot": yamlMap{"mode": "initial"}})
	tables := []string{"at_once", "later"}
	for _, table := range tables {
		c.pg.Exec("CREATE TABLE " + table + " (id int PRIMARY KEY)")
	}
	c.catchUp()
	for _, table := range tables {
		c.pg.Exec("ALTER TABLE " + table + " ADD c text")
		c.pg.Exec("INSERT INTO " + table + " VALUES (1, 'old')")
		c.pg.Exec("ALTER TABLE " + table + " DROP c")
	}
	for _, table := range tables {
		c.pg.Exec("ALTER TABLE " + table + " ADD c text")
		c.catchUp()
		c.expectOutput("verify", 0)
	}
}

// A doubt about a table without snapshots is a warning, and one about a table without a key can cause a truncate.
//
//test:extended
func TestAColumnThatNoPollSawCausesNoDoubtUnlessANameIsReused(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{"snapshot": yamlMap{"mode": "never"}})
	c.pg.Exec("CREATE TABLE scratch (id int PRIMARY KEY, v text); CREATE TABLE swapped (id int PRIMARY KEY, v text)")
	c.catchUp()
	c.pg.Exec("ALTER TABLE scratch ADD tmp text; INSERT INTO scratch VALUES (1, 'a', 'b'); ALTER TABLE scratch DROP tmp")
	c.pg.Exec(`ALTER TABLE swapped RENAME v TO old; ALTER TABLE swapped ADD v text;
INSERT INTO swapped VALUES (1, 'a', 'b'); ALTER TABLE swapped DROP v; ALTER TABLE swapped RENAME old TO v`)
	c.catchUp()
	members := c.checkpoint().Members
	if marks := members["public.scratch"].Marks; len(marks) > 0 {
		t.Errorf("scratch has the marks %v", marks)
	}
	if len(members["public.swapped"].Marks) == 0 {
		t.Error("swapped has no mark")
	}
}
