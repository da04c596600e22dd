package replication

import (
	"net/url"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// lease is a login in a group. In its SQL, # is the name of the database, and the roles are #_login and #_group.
type lease struct {
	t    *testing.T
	pg   *harness.PG
	conn *Conn
}

func startLease(t *testing.T, major int, setup string) lease {
	l := lease{t: t, pg: harness.Postgres(t, harness.Major(major))}
	l.exec("CREATE ROLE #_group; CREATE ROLE #_login LOGIN REPLICATION PASSWORD 'p' IN ROLE #_group;" +
		"CREATE TABLE t (id int PRIMARY KEY);" + setup)
	dsn := url.URL{Scheme: "postgres", User: url.UserPassword(l.pg.Name+"_login", "p"), Host: l.pg.Server.Addr(), Path: l.pg.Name}
	var err error
	l.conn, err = Connect(t.Context(), dsn.String(), "test")
	l.must(err)
	t.Cleanup(func() { closeQuietly(t.Context(), l.conn) })
	return l
}

func (l lease) exec(sql string) { l.pg.Exec(strings.ReplaceAll(sql, "#", l.pg.Name)) }

func (l lease) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l lease) role() Role {
	db, err := ReadDatabase(l.t.Context(), l.conn)
	l.must(err)
	return db.Role
}

func (l lease) sync() {
	_, err := Sync(l.t.Context(), l.conn, Plan{Publication: "p", InsertPublication: "p" + InsertSuffix})
	l.must(err)
}

func (l lease) wantOwners(want string) {
	l.t.Helper()
	got := l.pg.Value("SELECT string_agg(pubowner::regrole::text, ' ' ORDER BY pubname) FROM pg_publication")
	if got = strings.ReplaceAll(got, l.pg.Name+"_", ""); got != want {
		l.t.Errorf("the owners are %s, want %s", got, want)
	}
}

func TestOnlyAGroupThatIsMeantForItOwnsPublicationsAndGetsRights(t *testing.T) {
	const (
		creates = "GRANT CREATE ON DATABASE # TO #_group;"
		alone   = "GRANT CREATE ON DATABASE # TO #_login;"
		reads   = "GRANT SELECT ON t TO #_group;"
		owns    = "ALTER TABLE t OWNER TO #_group;"
		shared  = "CREATE ROLE #_other LOGIN IN ROLE #_group;"
	)
	harness.EachMajor(t, func(t *testing.T, major int) {
		for _, tt := range []struct{ name, setup, owner, grantee string }{
			{"of leases", creates + "CREATE ROLE #_next LOGIN REPLICATION IN ROLE #_group", "group", "group"},
			{"with an administrator", creates + "CREATE ROLE #_dba LOGIN CREATEROLE IN ROLE #_login", "group", "group"},
			{"that only reads so far", reads + alone, "group", "group"},
			{"above another", creates + "REVOKE #_group FROM #_login; CREATE ROLE #_mid IN ROLE #_group ROLE #_login", "group", "group"},
			{"beside one that reads", reads + "CREATE ROLE #_2 ROLE #_login; GRANT CREATE ON DATABASE # TO #_2", "2", "2"},
			{"of a superuser", creates + "ALTER ROLE #_login SUPERUSER", "group", "group"},
			{"of the application", creates + owns + shared, "group", "login"},
			{"joined to publish its tables", creates + owns + shared + alone, "login", "login"},
			{"joined to publish its tables, without logins", owns + alone, "login", "login"},
			{"of analysts", creates + reads + shared, "login", "login"},
			{"without rights here", alone, "login", "login"},
			{"of administrators", creates + "ALTER ROLE #_group CREATEROLE", "login", "login"},
			{"of a service", creates + "ALTER ROLE #_group RENAME TO azure_#", "login", "login"},
			{"that is not inherited", creates + alone + "REVOKE #_group FROM #_login; ALTER ROLE #_login NOINHERIT;" +
				"GRANT #_group TO #_login", "login", "login"},
		} {
			t.Run(tt.name, func(t *testing.T) {
				l := startLease(t, major, tt.setup)
				r, prefix := l.role(), l.pg.Name+"_"
				if r.Owner != prefix+tt.owner || r.Grantee != prefix+tt.grantee {
					t.Errorf("owner %s and grantee %s, want %s and %s", r.Owner, r.Grantee, tt.owner, tt.grantee)
				}
				l.sync()
				if r.OwnerCreate {
					l.wantOwners(tt.owner + " " + tt.owner)
				} else {
					l.wantOwners("login login")
				}
			})
		}
	})
}

func TestHandOverHidesNoChangeOfAPublication(t *testing.T) {
	l := startLease(t, harness.DefaultMajor(t), "GRANT CREATE ON DATABASE # TO #_login")
	l.sync()
	l.exec("ALTER PUBLICATION p ADD TABLE t; GRANT CREATE ON DATABASE # TO #_group")
	names := []string{"p", "p" + InsertSuffix}
	member := func() checkpoint.Member {
		var oid uint32
		l.must(l.conn.QueryRow(t.Context(), "SELECT 't'::regclass::oid").Scan(&oid))
		members, err := ReadMembers(t.Context(), l.conn, "none", names, []uint32{oid})
		l.must(err)
		return members.List[oid]
	}
	handOver := func(stored checkpoint.Member, want Difference) {
		t.Helper()
		_, err := HandOver(t.Context(), l.conn, l.role(), names, map[string]checkpoint.Member{"public.t": stored})
		l.must(err)
		if got := CompareMembers(stored, member()); got != want {
			t.Errorf("the difference is %q, want %q", got, want)
		}
	}
	stored := member()
	l.exec("ALTER PUBLICATION p SET (publish = 'insert')")
	l.exec("ALTER PUBLICATION p SET (publish = 'insert, update, delete, truncate')")
	handOver(stored, DifferencePublished)
	l.wantOwners("login group")
	handOver(member(), DifferenceNone)
	l.wantOwners("group group")
}
