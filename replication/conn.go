package replication

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/walrelay/walrelay/internal/base/memlimit"
	"github.com/walrelay/walrelay/internal/postgres"
)

const (
	// DefaultConnectTimeout limits a connection attempt if the DSN has no connect_timeout. It allows a TLS
	// handshake on a bad network, but a host that drops packets does not look like a hang.
	DefaultConnectTimeout = 15 * time.Second

	// A peer that vanished without a FIN is detected after idle + interval × count = 25 s. That is below the
	// default wal_sender_timeout of 60 s, so the client gives up before the server does.
	keepaliveIdle     = 10 * time.Second
	keepaliveInterval = 5 * time.Second
	keepaliveCount    = 3

	tcpUserTimeout = 30 * time.Second // see hasUserTimeout
)

// ConnOption changes how a connection is made.
type ConnOption func(*pgconn.Config)

// WithDial replaces the dialer, for tests that cut or delay the connection.
func WithDial(dial pgconn.DialFunc) ConnOption {
	return func(c *pgconn.Config) { c.DialFunc = dial }
}

// WithNotice calls f for the server's notices and warnings.
func WithNotice(f func(*pgconn.Notice)) ConnOption {
	return func(c *pgconn.Config) { c.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { f(n) } }
}

// Conn is an ordinary connection. The alias lets packages pass one on without importing pgx.
type Conn = pgx.Conn

// Connector opens an ordinary connection, as Connect does.
type Connector func(ctx context.Context, opts ...ConnOption) (*pgx.Conn, error)

// NewConnector returns the Connector of a DSN.
func NewConnector(dsn, appName string, opts ...ConnOption) Connector {
	return func(ctx context.Context, more ...ConnOption) (*pgx.Conn, error) {
		return Connect(ctx, dsn, appName, slices.Concat(opts, more)...)
	}
}

// NewPrimaryConnector returns the Connector of source.primary-dsn, whose errors name that key. If primary is empty,
// it returns the Connector of dsn.
func NewPrimaryConnector(primary, dsn, appName string, opts ...ConnOption) Connector {
	if primary == "" {
		return NewConnector(dsn, appName, opts...)
	}
	return func(ctx context.Context, more ...ConnOption) (*pgx.Conn, error) {
		conn, err := Connect(ctx, primary, appName, slices.Concat(opts, more)...)
		if err != nil {
			err = &connectError{text: strings.ReplaceAll(err.Error(), "source.dsn", "source.primary-dsn"), cause: err}
		}
		return conn, err
	}
}

// Connect opens an ordinary connection for catalog work: publications, slots, primary keys. It honours the DSN's
// hosts, sslmode, options and target_session_attrs. It does not set search_path, because event triggers may rely on
// it. The SQL in this package uses qualified names instead.
//
// Errors are classified (see IsConfiguration) and never contain the password. The caller closes the connection.
func Connect(ctx context.Context, dsn, appName string, opts ...ConnOption) (*pgx.Conn, error) {
	cfg, err := pgx.ParseConfig(postgres.RewriteDSN(dsn))
	if err != nil {
		return nil, dsnError(err)
	}
	if err := prepareConfig(&cfg.Config, dsn, appName, opts); err != nil {
		return nil, err
	}
	// After DDL, a cached query of a user's table would fail with "cached plan must not change result type". So only
	// postgres.QueryRow keeps statements, which is for the catalogs.
	cfg.DefaultQueryExecMode = pgx.QueryExecModeDescribeExec
	cfg.StatementCacheCapacity, cfg.DescriptionCacheCapacity = 0, 0
	if postgres.ForPooler(&cfg.Config) {
		// The session that has described a statement may not be the one that runs it. This mode sends the text again.
		cfg.DefaultQueryExecMode, cfg.DescriptionCacheCapacity = pgx.QueryExecModeCacheDescribe, 1
	}
	postgres.KeepAlive(&cfg.Config)
	conn, err := pgx.ConnectConfig(ctx, cfg)
	if err != nil {
		return nil, connectFailure(&cfg.Config, err)
	}
	return conn, nil
}

// WalsenderConfig is the configuration of a walsender connection
// (replication=database), with the session settings of Connect except tcp_user_timeout. Pass it to
// ConnectReplication.
func WalsenderConfig(dsn, appName string, opts ...ConnOption) (*pgconn.Config, error) {
	cfg, err := pgconn.ParseConfig(postgres.RewriteDSN(dsn))
	if err != nil {
		return nil, dsnError(err)
	}
	if err := prepareConfig(cfg, dsn, appName, opts); err != nil {
		return nil, err
	}
	cfg.RuntimeParams["replication"] = "database"
	// A stream is not read while it waits for Kafka, and this timeout would end it despite its status updates. Decoding
	// locks no table, and wal_sender_timeout ends the stream of a frozen process.
	cfg.RuntimeParams["tcp_user_timeout"] = "0"
	cfg.AfterConnect = afterConnectReplication
	return cfg, nil
}

// afterConnectReplication is afterConnect for a walsender. It also requests raw bytes from a SQL_ASCII database.
// For a UTF-8 client the server would validate each value, and an invalid one would block the stream permanently.
// Without validation, that one change becomes a dead letter.
func afterConnectReplication(ctx context.Context, conn *pgconn.PgConn) error {
	if err := identifyBackend(ctx, conn, limitSenderTimeout); err != nil {
		return err
	}
	if conn.ParameterStatus("server_encoding") != "SQL_ASCII" {
		return nil
	}
	_, err := conn.Exec(ctx, "SET client_encoding = 'SQL_ASCII'").ReadAll()
	return err
}

// limitSenderTimeout makes the server detect within 40 s that status updates, sent every second, have stopped.
// Until then it holds the slot.
const limitSenderTimeout = `, CASE WHEN current_setting('wal_sender_timeout')::interval NOT BETWEEN '1ms' AND '40s'
  THEN set_config('wal_sender_timeout', '40s', false) END`

// ConnectReplication opens a walsender connection. It returns the same errors as Connect, and a *checkpoint.Refusal
// if the role lacks the REPLICATION attribute.
func ConnectReplication(ctx context.Context, cfg *pgconn.Config) (*pgconn.PgConn, error) {
	cfg = cfg.Copy() // see WithLogin
	conn, err := pgconn.ConnectConfig(ctx, cfg)
	if err == nil {
		return conn, nil
	}
	if noReplicationRight(err) {
		return nil, refuseReplicationRight(cfg.User, err)
	}
	return nil, connectFailure(cfg, err)
}

func prepareConfig(cfg *pgconn.Config, dsn, appName string, opts []ConnOption) error {
	if err := checkDSN(cfg, dsn); err != nil {
		return err
	}
	if cfg.RuntimeParams == nil {
		cfg.RuntimeParams = map[string]string{}
	}
	for _, name := range []string{"default_query_exec_mode", "statement_cache_capacity", "description_cache_capacity"} {
		delete(cfg.RuntimeParams, name) // driver settings, which only pgx.ParseConfig removes
	}
	if cfg.ConnectTimeout == 0 {
		cfg.ConnectTimeout = DefaultConnectTimeout
	}
	if err := applyLibpqOptions(cfg); err != nil { // before our settings replace the DSN's tcp_user_timeout
		return fmt.Errorf("%w: %w", ErrDSN, err)
	}
	settings := postgres.Defaults()
	settings["application_name"] = appName
	// Parameter names are case-insensitive on the server but not in the map. With both the DSN's "timezone" and our
	// "TimeZone", the result would be random.
	for name := range cfg.RuntimeParams {
		for ours := range settings {
			if strings.EqualFold(name, ours) {
				delete(cfg.RuntimeParams, name)
			}
		}
	}
	maps.Copy(cfg.RuntimeParams, settings)
	cfg.AfterConnect = afterConnect
	cfg.BuildFrontend = func(r io.Reader, w io.Writer) *pgproto3.Frontend {
		return pgproto3.NewFrontend(memlimit.NewRowReader(r, memlimit.RowLimit), w)
	}
	for _, o := range opts {
		o(cfg)
	}
	if err := postgres.UseAddresses(cfg); err != nil { // after WithLogin, which needs the host's name
		return fmt.Errorf("%w: %w", ErrDSN, err)
	}
	watchConnections(cfg, defaultSilenceLimits)
	return nil
}

// applyLibpqOptions also sets the dialer, whose defaults those options can change.
func applyLibpqOptions(cfg *pgconn.Config) error {
	tcp := postgres.TCP{
		KeepAlive: net.KeepAliveConfig{
			Enable: true, Idle: keepaliveIdle, Interval: keepaliveInterval, Count: keepaliveCount,
		},
		UserTimeout: tcpUserTimeout,
	}
	if err := postgres.ApplyLibpqOptions(cfg, &tcp); err != nil {
		return err
	}
	dialer := &net.Dialer{
		Timeout: cfg.ConnectTimeout, KeepAliveConfig: tcp.KeepAlive,
		KeepAlive: -1, // none, unless KeepAliveConfig enables them
		Control: func(network, _ string, c syscall.RawConn) error {
			return limitUnacknowledged(network, c, tcp.UserTimeout)
		},
	}
	cfg.DialFunc = dialer.DialContext
	return nil
}

// afterConnect applies the settings that older servers would reject as startup parameters. It also records the
// server process for watchedConn.
func afterConnect(ctx context.Context, conn *pgconn.PgConn) error {
	return identifyBackend(ctx, conn, serverKeepalive)
}

// serverKeepalive makes the server end an idle session within a minute after its client has vanished. By default that
// takes over two hours, during which the session counts against the connection limits and can lock its successor out.
const serverKeepalive = `, set_config('tcp_keepalives_idle', '30', false),
  set_config('tcp_keepalives_interval', '10', false), set_config('tcp_keepalives_count', '3', false)`

// identifyBackend runs a single statement, because a PostgreSQL 14 walsender accepts only one. more is appended to
// the select list.
func identifyBackend(ctx context.Context, conn *pgconn.PgConn, more string) error {
	if majorVersion(conn.ParameterStatus("server_version")) >= 17 {
		// The walsender decodes inside a transaction. A role's transaction_timeout would abort a large source
		// transaction at the same point after every reconnect.
		more += ", set_config('transaction_timeout', '0', false)"
	}
	// A pooler that drops the startup parameters gives no row, so nothing is set in the session that it lends.
	results, err := conn.Exec(ctx, "SELECT pg_backend_pid(), "+serverStartSQL+more+` FROM pg_catalog.pg_settings
 WHERE name = 'client_min_messages' AND setting = 'warning' AND source IN ('client', 'session')`).ReadAll()
	if err != nil {
		return err
	}
	if len(results) != 1 || len(results[0].Rows) != 1 {
		return fmt.Errorf("%w: walrelay's session settings are not in effect", ErrPooler)
	}
	row := results[0].Rows[0]
	pid, err := strconv.Atoi(string(row[0]))
	if err != nil {
		return fmt.Errorf("identify the server process: %w", err)
	}
	if w := watched(conn.Conn()); w != nil {
		w.backend.Store(&backend{pid: pid, started: string(row[1])})
	}
	return nil
}

// ServerMajor is the server's major version, such as 18.
func ServerMajor(conn *pgconn.PgConn) int {
	return majorVersion(conn.ParameterStatus("server_version"))
}

// majorVersion reads the number before the first dot of server_version, such as
// "15.8 (Debian 15.8-1)" or "18beta1"; 0 when there is none.
func majorVersion(serverVersion string) int {
	rest := strings.TrimLeft(serverVersion, "0123456789")
	if n, err := strconv.Atoi(strings.TrimSuffix(serverVersion, rest)); err == nil {
		return n
	}
	return 0
}

var runtimeParamName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_.$]*$`)

// checkDSN rejects connection strings in which part of an unescaped password was parsed as the host, the database
// or a parameter name. Those appear in errors, which would leak the password (DESIGN, invariant 9).
func checkDSN(cfg *pgconn.Config, dsn string) error {
	hosts := []string{cfg.Host}
	for _, f := range cfg.Fallbacks {
		hosts = append(hosts, f.Host)
	}
	for _, h := range hosts {
		if strings.Contains(h, "@") {
			return fmt.Errorf("%w: %s", ErrDSN, dsnAdvice)
		}
	}
	if rest, ok := cutScheme(dsn); ok {
		before, _, _ := strings.Cut(rest, "?")
		if _, path, ok := strings.Cut(before, "/"); ok && strings.Contains(path, "@") {
			return fmt.Errorf("%w: %s", ErrDSN, dsnAdvice)
		}
	}
	for name := range cfg.RuntimeParams {
		switch {
		case !runtimeParamName.MatchString(name):
			return fmt.Errorf("%w: %s", ErrDSN, dsnAdvice)
		case strings.HasPrefix(name, "pool_"):
			return fmt.Errorf("%w: %s is a setting of a connection pool, and walrelay uses none; remove it",
				ErrDSN, name)
		case name == "replication":
			return fmt.Errorf("%w: walrelay sets the parameter replication itself, "+
				"on the connections that need it; remove it", ErrDSN)
		}
	}
	return nil
}

func cutScheme(dsn string) (string, bool) {
	if rest, ok := strings.CutPrefix(dsn, "postgres://"); ok {
		return rest, true
	}
	return strings.CutPrefix(dsn, "postgresql://")
}
