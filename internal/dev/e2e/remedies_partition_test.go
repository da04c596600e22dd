package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// The connector's role may publish no new table. Each table has a hidden column, or a filter for its negative ids.
//
//test:extended
func TestAProtectedTableThatBecomesAPartitionKeepsArriving(t *testing.T) {
	t.Parallel()
	const (
		run    = "walrelay run -c c.yaml --until-caught-up"
		hide   = ", columns: {public.cards: {exclude: [pin]}%s}"
		filter = ", rows: {public.cards: 'id > 0'%s}"
	)
	for name, c := range map[string]struct {
		source, partition, parent string
		remedy                    string // the entry that check asks for, if any
		pauses                    bool
	}{
		"hidden":                      {hide, "cards", "deck", "public.deck: {exclude: [pin]}", false},
		"hidden, renamed":             {hide, "old", "deck", "public.deck: {exclude: [pin]}", false},
		"hidden, parent takes name":   {hide, "old", "cards", "", false},
		"filtered":                    {filter, "cards", "deck", `public.deck: "id > 0"`, false},
		"filtered, renamed":           {filter, "old", "deck", `public.deck: "id > 0"`, true},
		"filtered, parent takes name": {filter, "old", "cards", "", true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			u, k := startWithCards(t), harness.Kafka(t)
			u.broker = k.Brokers()[0]
			u.pg.Exec("CREATE TABLE plain (n int PRIMARY KEY)") // so that verify always has a table to compare
			u.configure(k.Unique(), fmt.Sprintf(c.source, ""), "", "")
			u.pg.Exec(u.sh(3, "walrelay check -c c.yaml --fix=sql"))
			u.sh(0, run)

			if c.partition != "cards" {
				u.pg.Exec("ALTER TABLE cards RENAME TO " + c.partition)
			}
			names := strings.NewReplacer("PARENT", c.parent, "PART_", c.partition)
			u.pg.Exec(names.Replace(`CREATE TABLE PARENT (LIKE PART_ INCLUDING ALL) PARTITION BY RANGE (id);
ALTER TABLE PARENT ATTACH PARTITION PART_ DEFAULT; UPDATE PARENT SET color = 'first'`))
			u.sh(0, run)
			u.pg.Exec(names.Replace("UPDATE PARENT SET color = 'second'"))
			u.sh(0, run)
			if arrived := strings.Contains(sentValues(t, k, c.partition), "second"); arrived == c.pauses {
				t.Errorf("the change has arrived: %v", arrived)
			}
			if c.pauses {
				u.sh(4, "walrelay verify -c c.yaml", "public."+c.parent+": refused")
			}

			advice := u.sh(3, "walrelay check -c c.yaml", "public."+c.parent+" cannot be captured", c.remedy)
			if c.source == filter && strings.Contains(advice, "ADD TABLE") && !strings.Contains(advice, "WHERE (id > 0)") {
				t.Errorf("the remedy publishes the parent without the filter: %s", advice)
			}
			if c.remedy != "" {
				u.configure(k.Unique(), fmt.Sprintf(c.source, ", "+c.remedy), "", "")
			}
			u.pg.Exec(u.sh(3, "walrelay check -c c.yaml --fix=sql"))
			u.sh(0, run)
			u.pg.Exec(names.Replace("UPDATE PARENT SET color = 'third'"))
			u.sh(0, run)
			u.sh(0, "walrelay verify -c c.yaml --table public."+c.parent, "equal")
			secret := map[string]string{hide: "secret", filter: "secret of -1"}[c.source]
			if sent := sentValues(t, k, "cards", c.partition, c.parent); strings.Contains(sent, secret) {
				t.Errorf("%q was sent: %s", secret, sent)
			}
		})
	}
}

//test:extended
func TestVerifyFailsIfRowsOfATableThatWasPartitionedDoNotArrive(t *testing.T) {
	t.Parallel()
	const named = ", tables: [public.cards, public.plain]"
	for name, c := range map[string]struct {
		source, partition, parent string
		runExit                   int
	}{
		"the parent takes the name and is not published": {"", "old", "cards", 0},
		"neither new name is selected":                   {named, "old", "deck", 4},
		"a published parent is not selected": {
			named + ", publication: p, publication-mode: existing", "cards", "deck", 4,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			u, k := startWithCards(t), harness.Kafka(t)
			u.broker = k.Brokers()[0]
			u.pg.Exec("CREATE TABLE plain (n int PRIMARY KEY)")
			u.pg.Exec("CREATE PUBLICATION p FOR ALL TABLES WITH (publish_via_partition_root)")
			u.configure(k.Unique(), c.source, "", "")
			u.pg.Exec(u.sh(3, "walrelay check -c c.yaml --fix=sql"))
			u.sh(0, "walrelay run -c c.yaml --until-caught-up")
			if c.partition != "cards" {
				u.pg.Exec("ALTER TABLE cards RENAME TO " + c.partition)
			}
			u.pg.Exec(fmt.Sprintf(`CREATE TABLE %[1]s (LIKE %[2]s INCLUDING ALL) PARTITION BY RANGE (id);
ALTER TABLE %[1]s ATTACH PARTITION %[2]s FOR VALUES FROM (MINVALUE) TO (100);
CREATE TABLE recent PARTITION OF %[1]s DEFAULT; UPDATE %[1]s SET id = 200 WHERE id = 1`, c.parent, c.partition))
			u.sh(c.runExit, "walrelay run -c c.yaml --until-caught-up")
			u.sh(4, "walrelay verify -c c.yaml", "public.plain: equal", "public.cards: refused")
		})
	}
}

//test:extended
func TestVerifyFailsIfOneOfTwoSelectedPartitionsIsNoLongerPublished(t *testing.T) {
	t.Parallel()
	u, k := startWithCards(t), harness.Kafka(t)
	u.dsn, u.broker = u.pg.DSN(), k.Brokers()[0]
	u.pg.Exec(`CREATE TABLE deck (id int PRIMARY KEY) PARTITION BY LIST (id);
CREATE TABLE deck_a PARTITION OF deck FOR VALUES IN (1); CREATE TABLE deck_b PARTITION OF deck FOR VALUES IN (2);
CREATE TABLE other PARTITION OF deck DEFAULT; CREATE PUBLICATION p FOR TABLE deck_a, deck_b`)
	u.configure(k.Unique(), ", tables: [public.deck_*], publication: p, publication-mode: existing", "", "")
	u.sh(0, "walrelay run -c c.yaml --until-caught-up")
	u.sh(0, "walrelay verify -c c.yaml", "public.deck_b: equal")
	u.pg.Exec("ALTER PUBLICATION p DROP TABLE deck_b; INSERT INTO deck VALUES (2)")
	u.sh(4, "walrelay run -c c.yaml --until-caught-up")
	u.sh(4, "walrelay verify -c c.yaml", "public.deck_a: equal", "public.deck_b: refused")
}

//test:extended
func TestAProtectedTableReturnsWhenItsPartitioningIsUndone(t *testing.T) {
	t.Parallel()
	for secret, source := range map[string]string{
		"secret": ", columns: {public.cards: {exclude: [pin]}}", "secret of -1": ", rows: {public.cards: 'id > 0'}",
	} {
		t.Run(secret, func(t *testing.T) {
			t.Parallel()
			u, k := startWithCards(t), harness.Kafka(t)
			u.dsn, u.broker = u.pg.DSN(), k.Brokers()[0]
			u.configure(k.Unique(), source, "", "")
			for _, migration := range []string{
				"SELECT",
				`ALTER TABLE cards RENAME TO old; CREATE TABLE deck (LIKE old INCLUDING ALL) PARTITION BY RANGE (id);
ALTER TABLE deck ATTACH PARTITION old DEFAULT`,
				"UPDATE deck SET color = 'first'",
				"ALTER TABLE deck DETACH PARTITION old; DROP TABLE deck; ALTER TABLE old RENAME TO cards",
				"UPDATE cards SET color = 'second'",
			} {
				u.pg.Exec(migration)
				partitioned := u.pg.Value("SELECT to_regclass('deck') IS NOT NULL") == "t"
				if !partitioned || !strings.Contains(source, "rows:") {
					u.sh(0, "walrelay run -c c.yaml --until-caught-up")
					continue
				}
				// The filter names neither old nor deck, and there is no other table.
				u.sh(4, "walrelay run -c c.yaml --until-caught-up", "no table is captured")
				if strings.Contains(sentValues(t, k, "cards", "old", "deck"), "first") {
					t.Error("a table is captured after all")
				}
			}
			u.sh(0, "walrelay verify -c c.yaml", "public.cards: equal")
			if sent := sentValues(t, k, "cards", "old", "deck"); strings.Contains(sent, secret) {
				t.Errorf("%q was sent: %s", secret, sent)
			}
		})
	}
}

// Its name under source.tables ends the doubt about the parent, but says nothing about the filter.
//
//test:extended
func TestAFilteredTableDoesNotLoseItsFilterToAParentThatIsNamed(t *testing.T) {
	t.Parallel()
	u, k := startWithCards(t), harness.Kafka(t)
	u.dsn, u.broker = u.pg.DSN(), k.Brokers()[0]
	const run, rows = "walrelay run -c c.yaml --until-caught-up", ", rows: {public.cards: 'id > 0'}"
	u.configure(k.Unique(), rows, "", "")
	u.sh(0, run)
	u.pg.Exec(`CREATE TABLE deck (LIKE cards INCLUDING ALL) PARTITION BY RANGE (id);
ALTER TABLE deck ATTACH PARTITION cards DEFAULT`)
	u.configure(k.Unique(), ", tables: [public.*, public.deck]"+rows, "", "")
	u.sh(0, run, "public.deck holds rows that were filtered")
	u.pg.Exec("UPDATE deck SET color = 'blue'")
	u.sh(0, run)
	if sent := sentValues(t, k, "cards", "deck"); strings.Contains(sent, "secret of -1") || !strings.Contains(sent, "blue") {
		t.Errorf("want the change of the row that passes the filter, and no other row; got %s", sent)
	}
}

func startWithCards(t *testing.T) *newUser {
	u := startNewUser(t, harness.Major(max(15, harness.DefaultMajor(t))))
	u.pg.Exec("CREATE ROLE " + u.role + ` LOGIN PASSWORD 'secret'; DROP TABLE orders, outbox;
CREATE TABLE cards (id int PRIMARY KEY, color text, pin text);
INSERT INTO cards VALUES (1, 'red', 'secret of 1'), (-1, 'red', 'secret of -1')`)
	return u
}

// sentValues returns the values of all records in the topics of some tables.
func sentValues(t *testing.T, k *harness.Cluster, tables ...string) string {
	var all strings.Builder
	for _, table := range tables {
		for _, r := range k.Committed(t, k.Unique()+".public."+table) {
			all.Write(r.Value)
		}
	}
	return all.String()
}
