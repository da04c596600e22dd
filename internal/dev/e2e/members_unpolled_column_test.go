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
