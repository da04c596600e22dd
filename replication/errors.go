package replication

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/postgres"
)

// Connection failures that a retry cannot fix; see IsConfiguration. All others (refused, timed out, server starting
// up) should be retried.
var (
	ErrDSN         = errors.New("source.dsn is not a valid connection string")
	ErrAuth        = errors.New("database authentication failed")
	ErrNoDatabase  = errors.New("the database does not exist")
	ErrHostUnknown = errors.New("the database host is unknown")
	ErrTLS         = errors.New("cannot establish a TLS connection to the database")
	ErrPooler      = errors.New("a connection pooler such as PgBouncer is between walrelay and PostgreSQL")
)

// IsConfiguration reports whether a connection failed because of the configuration. A start then fails with exit
// code 1. If the connection has worked before, callers still retry: DNS may lose a host temporarily, or a password
// rotation may be in progress.
func IsConfiguration(err error) bool {
	for _, kind := range []error{ErrDSN, ErrAuth, ErrNoDatabase, ErrHostUnknown, ErrTLS, ErrPooler} {
		if errors.Is(err, kind) {
			return true
		}
	}
	return false
}

// ConnectFailed reports whether a connection could not be opened. Unless IsConfiguration is true too, a retry may
// succeed; for example, no host may match target_session_attrs during a failover.
func ConnectFailed(err error) bool { return errors.As(err, new(*connectError)) }

// CredentialsRefused reports whether the server rejected the login.
func CredentialsRefused(err error) bool { return errors.Is(err, ErrAuth) }

// IsLocked reports whether waiting for a lock timed out.
func IsLocked(err error) bool { return HasCode(err, CodeLockNotAvailable) }

// IsSlotActive reports whether another connection holds the slot. A standby instance then waits and retries.
func IsSlotActive(err error) bool { return HasCode(err, CodeObjectInUse) }

// connectError is a connection failure. Unlike pgconn's error, it does not hold the configuration with the
// password.
type connectError struct {
	kind  error // one of the sentinels above; nil if retryable
	text  string
	cause error
}

func (e *connectError) Error() string { return e.text }

func (e *connectError) Unwrap() []error {
	if e.kind == nil {
		return []error{e.cause}
	}
	return []error{e.kind, e.cause}
}

const dsnAdvice = "percent-encode the special characters of user and password (@ is %40, / is %2F, : is %3A, " +
	"? is %3F, # is %23, % is %25), " +
	"as in postgres://user:password@host:5432/database?sslmode=require, " +
	"and check the names and values of its parameters"

// dsnError discards pgconn's error, except for the path of an unreadable file. pgconn's password masking is best
// effort, and a malformed DSN may have a password anywhere.
func dsnError(err error) error {
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		return fmt.Errorf("%w: %s %s: %w; correct the path or the file's permissions",
			ErrDSN, pathErr.Op, pathErr.Path, pathErr.Err)
	}
	return fmt.Errorf("%w: %s", ErrDSN, dsnAdvice)
}

// connectFailure converts pgconn's error into one with advice and without secrets. It names only the user, the
// database and the addresses.
func connectFailure(cfg *pgconn.Config, err error) error {
	cause := err
	if connErr, ok := errors.AsType[*pgconn.ConnectError](err); ok {
		cfg, cause = connErr.Config, connErr.Unwrap()
	}
	if login, ok := errors.AsType[loginError](cause); ok {
		return fmt.Errorf("%w: %w", ErrAuth, login)
	}
	advice, kind := classifyConnect(cause)
	details := oneLine(withoutTLSFallback(cause))
	text := fmt.Sprintf("connect to PostgreSQL as %q, database %q: %s", cfg.User, cfg.Database, details)
	if kind != nil {
		text = fmt.Sprintf("%s: %s", kind, text)
	}
	failure := &connectError{kind: kind, text: text, cause: cause}
	if advice != "" {
		return connect.Hint(failure, advice)
	}
	return failure
}

// tlsRefused is the driver's text for a server without TLS.
const tlsRefused = "server refused TLS connection"

// withoutTLSFallback returns the text of err. It omits the attempts that sslmode=prefer repeated without TLS, or would
// have if no server had answered: they are not the cause. Each line begins with the address of an attempt.
func withoutTLSFallback(err error) string {
	lines, plain := strings.Split(err.Error(), "\n"), map[string]bool{}
	for _, line := range lines {
		address, _, _ := strings.Cut(line, " ")
		plain[address] = plain[address] || !strings.HasSuffix(line, tlsRefused)
	}
	_, answered := errors.AsType[*pgconn.PgError](err)
	return strings.Join(slices.DeleteFunc(lines, func(line string) bool {
		address, _, _ := strings.Cut(line, " ")
		return strings.HasSuffix(line, tlsRefused) && (answered || plain[address])
	}), "\n")
}

// oneLine joins the distinct lines of an error. The attempts with and without TLS often fail in the same way.
func oneLine(text string) string {
	var lines []string
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" && !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}
	return strings.Join(lines, ", ")
}

const poolerAdvice = "connect directly: name PostgreSQL's own host and port in source.dsn, not the pooler's"

// classifyConnect returns advice and the sentinel for err, or nil if none applies.
func classifyConnect(err error) (advice string, kind error) {
	if errors.Is(err, context.Canceled) {
		return "", nil
	}
	if errors.Is(err, ErrPooler) {
		return poolerAdvice, ErrPooler
	}
	if pgErr, ok := errors.AsType[*pgconn.PgError](err); ok {
		if strings.Contains(pgErr.Message, "unsupported startup parameter") { // from PgBouncer
			return poolerAdvice, ErrPooler
		}
		if postgres.AtLimit(err) {
			return "raise the limit, or close other connections; walrelay check counts those that it needs", nil
		}
		switch loginCode(pgErr) {
		case CodeInvalidPassword, CodeInvalidAuthorization:
			return "check user and password in source.dsn or the file that it names, and the server's pg_hba.conf", ErrAuth
		case CodeInsufficientPrivilege:
			return "GRANT CONNECT ON DATABASE to the role of source.dsn", ErrAuth
		case CodeInvalidCatalogName:
			return "correct the database in source.dsn, or create it", ErrNoDatabase
		case CodeUndefinedObject, CodeInvalidParameterValue, CodeCantChangeParameter:
			return "remove the parameter that the server names from source.dsn, or correct it", ErrDSN
		}
		return "", nil
	}
	// With several hosts, one may be unknown while another comes back. Report an unknown host only if all failures
	// were DNS lookups.
	if dnsErr, ok := errors.AsType[*net.DNSError](err); ok && dnsErr.IsNotFound && !errors.As(err, new(*net.OpError)) {
		return "correct the host in source.dsn", ErrHostUnknown
	}
	if isTLSFailure(err) {
		return "check sslmode, sslrootcert and the server's certificate", ErrTLS
	}
	// The connection was accepted, but the first message got no answer that the driver knows.
	text := withoutTLSFallback(err)
	if strings.Contains(text, "tls error: ") || strings.Contains(text, "failed to receive message") {
		return "if this lasts, check that the port in source.dsn is PostgreSQL's, and not Kafka's, for example", nil
	}
	return "", nil
}

// loginCode returns PostgreSQL's code for a refused login. PgBouncer has one code for all of its errors.
func loginCode(e *pgconn.PgError) string {
	switch {
	case e.Code != CodeProtocolViolation:
	case strings.Contains(e.Message, "authentication failed"):
		return CodeInvalidPassword
	case strings.HasPrefix(e.Message, "no such database"):
		return CodeInvalidCatalogName
	}
	return e.Code
}

func isTLSFailure(err error) bool {
	return errors.As(err, new(x509.UnknownAuthorityError)) || errors.As(err, new(x509.HostnameError)) ||
		errors.As(err, new(x509.CertificateInvalidError)) || errors.As(err, new(*tls.CertificateVerificationError)) ||
		strings.Contains(withoutTLSFallback(err), tlsRefused)
}

// noReplicationRight reports whether a walsender rejected a role without the REPLICATION attribute. A missing
// CONNECT privilege has the same code, but is raised in CheckMyDatabase. Unlike the message, the routine is never
// translated.
func noReplicationRight(err error) bool {
	var pgErr *pgconn.PgError
	return errors.As(err, &pgErr) && pgErr.Code == CodeInsufficientPrivilege && pgErr.Routine == "InitPostgres"
}

func refuseReplicationRight(role string, err error) error {
	r := advise.WithChange(&checkpoint.Refusal{
		What: fmt.Sprintf("role %q may not use replication slots", role),
		SQL:  "ALTER ROLE " + quote(role) + " REPLICATION", Err: err,
	}, checkpoint.ServerChange{ReplicationRole: role})
	return advise.With(r, "as a superuser: "+problem.Run(r.SQL)+
		"; on a managed service grant its replication role, such as rds_replication")
}

// pluginSetting lists the output plugins that slots may use, since PostgreSQL 18.6 and 17.11.
const pluginSetting = "output_plugin_libraries"

// refusePlugin returns a refusal if err means that the server does not allow pgoutput, and otherwise nil. A missing
// right has the same code. The hint is translated, except for the setting's name.
func refusePlugin(err error) error {
	pgErr, ok := errors.AsType[*pgconn.PgError](err)
	if !ok || !strings.Contains(pgErr.Hint, pluginSetting) {
		return nil
	}
	return &checkpoint.Refusal{
		What:   "the server's setting " + pluginSetting + " does not allow the plugin " + Plugin,
		Remedy: "as an administrator, add " + Plugin + " to that list, and reload the server's configuration",
		Err:    err,
	}
}

// SlotPrivilegeError returns a *checkpoint.Refusal if err means that the role may not use replication slots.
// Otherwise it returns err.
func SlotPrivilegeError(role string, err error) error {
	if refusal := refusePlugin(err); refusal != nil {
		return refusal
	}
	if HasCode(err, CodeInsufficientPrivilege) {
		return refuseReplicationRight(role, err)
	}
	return err
}

// IsServer reports whether the server returned the error.
func IsServer(err error) bool { return errors.As(err, new(*pgconn.PgError)) }

// IsTimeout reports whether a connection timed out.
func IsTimeout(err error) bool { return pgconn.Timeout(err) }

// DecodingFailed reports whether the server cannot decode the WAL at this position, so that every retry would fail.
// Such an error comes from the output plugin, or from mapping a change's file to its table. It concerns the data,
// not the connection or the server's resources.
func DecodingFailed(err error) bool {
	var pgErr *pgconn.PgError
	// The context is translated (lc_messages), except for the plugin's name.
	if !errors.As(err, &pgErr) ||
		!strings.Contains(pgErr.Where, Plugin) && pgErr.Routine != "ReorderBufferProcessTXN" {
		return false
	}
	return CauseOf(err).endsDecoding()
}

// DecodingError adds the position, the risk and the remedy to an error for which DecodingFailed is true. It contains no
// row data. confirmed is where the stream would resume. txn is zero if the stream ended before its BEGIN.
func DecodingError(slot string, confirmed checkpoint.LSN, txn Transaction, err error) error {
	where, inTxn, skipTo := "", "", "L"
	if pgErr, ok := errors.AsType[*pgconn.PgError](err); ok {
		where = " (" + pgErr.Where + ")"
	}
	skip := "or stop walrelay, and skip that transaction permanently"
	if txn.CommitLSN != 0 {
		inTxn = fmt.Sprintf(", in transaction %d with commit LSN %s", uint32(txn.XID), txn.CommitLSN)
		skipTo = (txn.CommitLSN + 1).String() // a stream that starts inside a commit record skips that transaction
	} else {
		skip += ", with an LSN L after its commit (pg_current_wal_lsn() works, but skips everything committed so far)"
	}
	err = fmt.Errorf("PostgreSQL cannot decode a change of slot %s after %s%s: %w%s; "+
		"at risk: nothing committed after it is delivered, and the WAL from there is kept", slot, confirmed, inTxn, err, where)
	return advise.Wrap(err, "fix the error reported in the server's log",
		skip+": "+problem.Run("walrelay checkpoint set -c FILE --lsn "+skipTo),
		"then send the current rows with: "+problem.Run(advise.Resend("T")))
}

// IsShutdown reports whether the server rejected or terminated a connection because it is shutting down.
func IsShutdown(err error) bool {
	return HasCode(err, CodeCannotConnectNow) || HasCode(err, CodeAdminShutdown)
}

// WithoutRowData returns the text of err for the status, which may be readable without a token. It omits a server
// message that can quote a row.
func WithoutRowData(err error) string {
	e, ok := errors.AsType[*pgconn.PgError](err)
	if ok && mayQuoteRow(e) {
		public := *e
		public.Message = "see the log for the message, which may quote a row"
		return strings.ReplaceAll(err.Error(), e.Error(), public.Error())
	}
	return err.Error()
}
