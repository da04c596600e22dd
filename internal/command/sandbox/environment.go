package sandbox

import (
	"errors"
	"fmt"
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

// variables returns what an application needs to find the servers.
func (s *servers) variables(dsn string) []string {
	list := []string{"DATABASE_URL=" + dsn, "KAFKA_BROKERS=" + s.broker, "WALRELAY_CONFIG=" + s.configFile}
	if s.registry != "" {
		list = append(list, "SCHEMA_REGISTRY_URL="+s.registry)
	}
	return list
}

// environment returns that of the set-up and the command. Without libpq's variables, a plain psql would migrate the
// machine's default database.
func (s *servers) environment(o Options) ([]string, error) {
	db, err := pgconn.ParseConfig(s.dsn)
	if err != nil {
		return nil, fmt.Errorf("read the database's address: %w", err)
	}
	env := append(os.Environ(), "PGHOST="+db.Host, fmt.Sprint("PGPORT=", db.Port),
		"PGUSER="+db.User, "PGPASSWORD="+db.Password, "PGDATABASE="+db.Database)
	if o.DSN == "" {
		env = append(env, "PGSSLMODE=disable") // Go's lib/pq requires TLS by default
	}
	return append(env, s.variables(s.dsn)...), nil
}

// describe returns the addresses, in a form that can be pasted into a shell.
func (s *servers) describe(o Options) string {
	dsn := s.dsn
	if o.DSN != "" || len(o.Command) > 0 {
		dsn = config.NewDSN(dsn).String() // only fixedPassword is public
	}
	text := "the servers are ready. The broker is not Kafka: it speaks Kafka's protocol, and keeps nothing."
	for _, variable := range s.variables(dsn) {
		name, value, _ := strings.Cut(variable, "=")
		text += fmt.Sprintf("\n  export %s=%s", name, quoting.Shell(value))
	}
	return text
}
