package survey

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/lineage"
	"github.com/walrelay/walrelay/router/outbox"
)

// starts surveys one database again and again, as a connector does that keeps its checkpoint.
type starts struct {
	t    *testing.T
	conn *replication.Conn
	file router.Options
	cp   checkpoint.Checkpoint
}

func newStarts(t *testing.T, dsn string) *starts {
	conn, err := replication.NewConnector(dsn, "test")(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close(t.Context()) })
	return &starts{t: t, conn: conn, file: router.Options{
		Tables: func(string, string) bool { return true }, TableTopic: func(s, table string) string { return s + table },
		WithholdSecrets: true,
	}}
}

// start runs sql, and returns the withheld columns or the refusal. The members get the names of all columns.
func (c *starts) start(sql string) (withheld string, refusal error) {
	c.t.Helper()
	ctx := c.t.Context()
	must := func(err error) {
		c.t.Helper()
		if err != nil {
			c.t.Fatal(err)
		}
	}
	_, err := c.conn.PgConn().Exec(ctx, sql).ReadAll()
	must(err)
	o := Options{
		Publications: replication.PlanOptions{Publication: "p", Match: c.file.Tables}, Router: c.file,
		Lineage: lineage.Rules{WithholdSecrets: c.file.WithholdSecrets},
	}
	for _, entry := range c.file.Outbox {
		o.Publications.Outbox = append(o.Publications.Outbox, entry.Schema+"."+entry.Table)
	}
	for entry, rules := range c.file.Columns {
		if rules.Exclude != nil {
			o.Lineage.Hiding = append(o.Lineage.Hiding, entry)
		}
	}
	s := New(o)
	v, err := s.Run(ctx, Input{Conn: c.conn, Checkpoint: c.cp})
	must(err)
	if err := s.refuseUndecided(ctx, v); err != nil {
		return "", err
	}
	next := c.cp.Bindings.Clone()
	next.Hidden = v.Columns.Bound
	state, err := gapstate.Of(c.cp)
	must(err)
	state.UseEntries(c.file, time.Time{}, true)
	c.cp = checkpoint.Checkpoint{
		Position: checkpoint.Position{LSN: 1}, Members: map[string]checkpoint.Member{},
		Bindings: state.Bind(s.lineage.Bind(next)),
	}
	columns, err := ReadColumns(ctx, c.conn, oidsOf(tablesWith(v.all, func(replication.Table) bool { return true })))
	must(err)
	var names []string
	for _, t := range v.all {
		var hashes []string
		secrets := s.lineage.Secrets().Withheld(t.OID)
		for _, column := range columns[t.OID] {
			hashes = append(hashes, catalogsql.HashColumn(column.Name))
			if secrets[column.number] != "" {
				names = append(names, t.Name+"."+column.Name)
			}
		}
		c.cp.Members[t.String()] = checkpoint.Member{OID: t.OID, Outbox: s.isOutbox(t), Columns: strings.Join(hashes, ",")}
	}
	slices.Sort(names)
	return strings.Join(names, " "), nil
}

func (c *starts) expect(sql, want string) {
	c.t.Helper()
	if got, err := c.start(sql); got != want || err != nil {
		c.t.Errorf("after %q, withheld: %q, %v; want %q", sql, got, err, want)
	}
}

func TestATableThatHidesAColumnWithholdsItsNewOnes(t *testing.T) {
	c := newStarts(t, harness.Postgres(t).DSN())
	c.file.Columns = map[string]router.ColumnOptions{
		"public.a": {Exclude: []string{"salary"}},
		"public.c": {Include: []string{"*", "token"}},
		"public.d": {Include: []string{"*"}, Exclude: []string{"old"}, Gone: []string{"old"}},
		"*.*":      {Exclude: []string{"*diary*"}},
	}
	c.expect(`CREATE TABLE a (id int PRIMARY KEY, salary int); CREATE TABLE b (id int PRIMARY KEY, password text);
CREATE TABLE c (id int PRIMARY KEY, token text); CREATE TABLE d (id int PRIMARY KEY);
CREATE TABLE e (id int PRIMARY KEY)`, "b.password")
	c.cp.Bindings.KnownColumns = nil // as before format 2.0
	c.expect(`ALTER TABLE a ADD x int; ALTER TABLE b ADD x int; ALTER TABLE c ADD x int; ALTER TABLE d ADD x int;
ALTER TABLE e ADD x int`, "a.x b.password b.x d.x")
	c.expect("ALTER TABLE a DROP salary; ALTER TABLE a RENAME x TO y; ALTER TABLE a ADD z int", "a.y a.z b.password b.x d.x")

	// A poll has found the column z, but the connector stopped before a survey did.
	oid := c.cp.Members["public.a"].OID
	secrets := maps.Clone(c.cp.Bindings.Secrets[oid])
	maps.DeleteFunc(secrets, func(_ int16, c checkpoint.SecretColumn) bool { return c.Name == "z" })
	c.cp.Bindings.Secrets[oid] = secrets
	c.file.Columns["public.a"] = router.ColumnOptions{Include: []string{"*", "y"}, Exclude: []string{"salary"}}
	c.expect("DROP TABLE d", "a.z b.password b.x")
	c.expect("DROP TABLE b; CREATE TABLE b (id int PRIMARY KEY, factor text)", "a.z b.factor")
	c.expect("ALTER TABLE e ADD note text, ADD pin int", "a.z b.factor e.note e.pin")
}

func TestANewTenantWithholdsWhatTheOthersWithhold(t *testing.T) {
	c := newStarts(t, harness.Postgres(t).DSN())
	c.file.Columns = map[string]router.ColumnOptions{"*.users": {Exclude: []string{"phone"}}}
	tenant := func(schema, columns string) string {
		return "CREATE SCHEMA " + schema + "; CREATE TABLE " + schema + ".users (id int PRIMARY KEY, " + columns + ");"
	}
	c.expect(tenant("old", "mobile text")+tenant("c", "phone text"), "")
	c.expect("ALTER TABLE c.users ADD mobile text;"+tenant("b", "phone text, mobile text, city text"),
		"users.mobile users.mobile")
	c.expect(tenant("a", "mobile text"), "users.mobile users.mobile users.mobile")
}

func TestAColumnThatComesWithTheFirstSecretIsWithheldWhileStreaming(t *testing.T) {
	pg := harness.Postgres(t)
	c := newStarts(t, pg.DSN())
	s := New(Options{
		Publications: replication.PlanOptions{Publication: "p", Match: c.file.Tables}, Router: c.file,
		Lineage: lineage.Rules{WithholdSecrets: true},
	})
	var oid uint32
	for i, sql := range []string{
		"CREATE TABLE a (id int PRIMARY KEY)", "ALTER TABLE a ADD sent text", "ALTER TABLE a ADD copy text, ADD token text",
	} {
		pg.Exec(sql)
		v, err := s.Run(t.Context(), Input{Conn: c.conn, Streaming: i > 0})
		if err != nil {
			t.Fatal(err)
		}
		oid = v.Selected[0].OID
	}
	if got := s.lineage.Secrets().Withheld(oid); !maps.Equal(got, map[int16]string{3: "copy", 4: "token"}) {
		t.Errorf("withheld: %v", got)
	}
}

func TestAColumnThatIsGeneratedFromAHiddenOneIsWithheld(t *testing.T) {
	harness.EachMajor(t, func(t *testing.T, major int) {
		c := newStarts(t, harness.Postgres(t, harness.Major(major)).DSN())
		c.file.Columns = map[string]router.ColumnOptions{
			"public.a": {Include: []string{"*", "token"}, Exclude: []string{"salary"}},
		}
		c.expect(`CREATE TABLE a (id int PRIMARY KEY, yearly int GENERATED ALWAYS AS (salary * 12) STORED, salary int,
  ssn text, area text GENERATED ALWAYS AS (left(ssn, 3)) STORED, twice int GENERATED ALWAYS AS (id * 2) STORED,
  token text, loud text GENERATED ALWAYS AS (upper(token)) STORED)`, "a.area a.ssn a.yearly")
	})
}

func TestOneRefusalListsWhatTheDefaultsWouldChange(t *testing.T) {
	c := newStarts(t, harness.Postgres(t).DSN())
	c.file.WithholdSecrets = false
	c.file.Outbox = []outbox.Options{{Schema: "public", Table: "bytes"}, {Schema: "public", Table: "texts"}}
	c.expect(`CREATE TABLE users (id int PRIMARY KEY, password text); CREATE TABLE carts (token text PRIMARY KEY);
CREATE TABLE bytes (id int PRIMARY KEY, aggregate_type text, aggregate_id bytea, event_type text, payload jsonb);
CREATE TABLE texts (LIKE bytes INCLUDING ALL); ALTER TABLE texts ALTER aggregate_id TYPE text`, "")
	c.file.WithholdSecrets = true
	for i := range c.file.Outbox {
		c.file.Outbox[i].BinaryKey, c.file.Outbox[i].BinaryKeyImplied = true, true
	}
	_, err := c.start("ALTER TABLE users ADD pin int, REPLICA IDENTITY NOTHING") // it is set aside too
	if !checkpoint.IsRefusal(err) || strings.Contains(err.Error(), "texts") || strings.Contains(err.Error(), "pin") {
		t.Fatalf("want a refusal of what would change only: %v", err)
	}
	for _, line := range []string{
		"public.users: {exclude: [password]}", `public.users: {include: ["*", password]}`,
		"public.carts: {mask: {token: sha256}}", "public.bytes, add binary-key: false", "binary-key: true",
	} {
		if !strings.Contains(err.Error(), line) {
			t.Errorf("the refusal lacks %s: %v", line, err)
		}
	}
	c.file.Columns = map[string]router.ColumnOptions{
		"public.users": {Exclude: []string{"password"}}, "public.carts": {Include: []string{"*", "token"}},
	}
	c.file.Outbox[0].BinaryKey, c.file.Outbox[0].BinaryKeyImplied = false, false
	c.expect("ALTER TABLE users REPLICA IDENTITY DEFAULT", "users.pin")
	c.expect("SELECT", "users.pin")
}
