package e2e

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// tryMigration is sh for check --migration, which runs the SQL as the administrator.
func (u *newUser) tryMigration(code int, sql string, texts ...string) string {
	u.t.Helper()
	u.write("m.sql", sql)
	const command = "walrelay check -c c.yaml --migration m.sql --migration-timeout 1m --migration-dsn "
	return u.sh(code, command+"'"+u.pg.DSN()+"'", texts...)
}

func TestTheMigrationThatOutdatesTheFileFails(t *testing.T) {
	t.Parallel()
	u, name, _, fix := startWithScript(t)
	u.pg.Exec("CREATE TABLE users (id int PRIMARY KEY, phone text, salary int, born date)")
	hide := func(entry string) { u.configure(name, ", columns: {public.users: {"+entry+"}}", "", "") }
	hide("exclude: [phone, salary, born]")
	fix()
	for _, c := range []struct{ migration, remedy string }{
		{"ALTER TABLE users DROP phone", "exclude: [phone, salary, born], gone: [phone]"},
		{"ALTER TABLE users RENAME salary TO wage", "exclude: [salary, wage, born], gone: [salary, wage]"},
	} {
		u.tryMigration(3, c.migration, "fails without a checkpoint", "list the columns under gone")
		hide(c.remedy)
		u.tryMigration(0, c.migration)
		u.pg.Exec(c.migration)
		u.sh(0, "walrelay check -c c.yaml")
	}
	u.tryMigration(0, "DROP TABLE users") // an entry may name a table that does not exist
	u.pg.Exec("DROP TABLE users")
	u.sh(0, "walrelay check -c c.yaml")
}

func TestATrialSaysWhatItCannotKnow(t *testing.T) {
	t.Parallel()
	u, name, _, fix := startWithScript(t)
	u.pg.Exec("CREATE TYPE state AS ENUM ('open'); CREATE TABLE bills (id int PRIMARY KEY, amount numeric, s state)")
	u.configure(name, "", "", "")
	fix()
	said := u.tryMigration(0, "ALTER TABLE bills ALTER amount TYPE bigint USING amount * 100", "will differ is not known")
	if strings.Contains(said, "about 0 rows") {
		t.Error("an empty table gives a figure")
	}

	const add, use = "ALTER TYPE state ADD VALUE 'paid';", "UPDATE bills SET s = 'paid';"
	u.tryMigration(0, add+"COMMIT;"+use+"ALTER TABLE orders ADD s state NOT NULL DEFAULT 'paid'",
		"NULL was tried instead", "the statement is not checked")
	u.tryMigration(3, add+use, "write COMMIT after")
	u.tryMigration(3, add+"COMMIT; CREATE TABLE log (s state DEFAULT 'paid')", "public.log cannot be captured")
	u.pg.WaitValue("1", "SELECT count(*) FROM pg_enum")
}

func TestCheckSeesAnotherFormatBeforeTheStart(t *testing.T) {
	t.Parallel()
	u, k := startNewUser(t), harness.Kafka(t)
	u.dsn, u.broker = u.pg.DSN(), k.Brokers()[0]
	u.configure(k.Unique(), "", "", "")
	u.sh(0, "walrelay run -c c.yaml --until-caught-up")
	for _, c := range []struct {
		source, more string
		warns        bool
	}{
		{"", "", false},
		{"", "format: {envelope: false}", true},
		{"", "format: {key: string}", true},
		{", columns: {public.orders: {mask: {id: sha256}}}", "", true},
		{"", "format: {envelope: false}\ntopics: {table: '{prefix}.v2.{table}'}", false},
	} {
		u.configure(k.Unique(), c.source, "", c.more)
		if strings.Contains(u.sh(0, "walrelay check -c c.yaml"), "would mix formats") != c.warns {
			t.Errorf("want %+v", c)
		}
	}
}
