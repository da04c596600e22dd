package sandbox

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/config"
)

// unsetLibpqVariables keeps variables such as PGHOSTADDR, PGSERVICE and PGPASSWORD from adding production's values to
// a connection string. pgx has no option to ignore them. An application's own, such as PG_POOL_SIZE, stay.
func unsetLibpqVariables() (err error) {
	libpq := regexp.MustCompile(`^PG[A-Z]+$`)
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); libpq.MatchString(name) {
			err = errors.Join(err, os.Unsetenv(name))
		}
	}
	return err
}

// connectorEnvironment has no variable that names a collector, a proxy or a cloud login.
func connectorEnvironment() []string {
	return []string{"HOME=" + os.Getenv("HOME"), "TMPDIR=" + os.TempDir()}
}

// variables returns what an application needs to find the servers. db is the parsed form of s.dsn.
func (s *servers) variables(db *pgconn.Config, hidePassword bool) []string {
	dsn, password := s.dsn, url.QueryEscape(db.Password)
	if hidePassword {
		dsn, password = config.NewDSN(dsn).String(), "***"
	}
	jdbc := fmt.Sprintf("jdbc:postgresql://%s/%s?user=%s&password=%s",
		net.JoinHostPort(db.Host, fmt.Sprint(db.Port)), url.QueryEscape(db.Database), url.QueryEscape(db.User), password)
	if strings.HasPrefix(db.Host, "/") {
		jdbc = "" // the driver has no Unix sockets, and an inherited value may be production's
	}
	list := []string{
		"DATABASE_URL=" + dsn, "JDBC_DATABASE_URL=" + jdbc, "KAFKA_BROKERS=" + s.broker,
		"WALRELAY_CONFIG=" + strings.Join(s.configFiles, string(os.PathListSeparator)),
	}
	if s.registry != "" {
		list = append(list, "SCHEMA_REGISTRY_URL="+s.registry)
	}
	return list
}

// environment returns that of the set-up and the command. Without libpq's variables, a plain psql would migrate the
// machine's default database.
func (s *servers) environment(o Options, db *pgconn.Config) []string {
	env := append(os.Environ(), "PGHOST="+db.Host, fmt.Sprint("PGPORT=", db.Port),
		"PGUSER="+db.User, "PGPASSWORD="+db.Password, "PGDATABASE="+db.Database)
	if o.DSN == "" {
		env = append(env, "PGSSLMODE=disable") // Go's lib/pq requires TLS by default
	}
	return append(env, s.variables(db, false)...)
}

// describe returns the addresses, in a form that can be pasted into a shell.
func (s *servers) describe(o Options, db *pgconn.Config) string {
	hidePassword := o.DSN != "" || len(o.Command) > 0 // only fixedPassword is public
	text := "the servers are ready. The broker is not Kafka: it speaks Kafka's protocol, and keeps nothing."
	for _, variable := range s.variables(db, hidePassword) {
		name, value, _ := strings.Cut(variable, "=")
		text += fmt.Sprintf("\n  export %s=%s", name, quoting.Shell(value))
	}
	return text
}
