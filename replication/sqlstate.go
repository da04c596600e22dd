package replication

import (
	"errors"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"
)

// The SQLSTATEs that walrelay handles individually (PostgreSQL documentation, "Error Codes").
const (
	CodeProtocolViolation     = "08P01"
	CodeInvalidParameterValue = "22023"
	codeIdleInTransaction     = "25P03"
	CodeInvalidAuthorization  = "28000" // pg_hba.conf, unknown role
	CodeInvalidPassword       = "28P01"
	CodeDependentObjects      = "2BP01"
	CodeInvalidCatalogName    = "3D000"
	CodeInvalidSchemaName     = "3F000"
	CodeSerializationFailure  = "40001"
	CodeDeadlockDetected      = "40P01"
	CodeInsufficientPrivilege = "42501"
	codeAmbiguousColumn       = "42702"
	CodeUndefinedColumn       = "42703"
	CodeUndefinedObject       = "42704"
	codeDuplicateObject       = "42710"
	CodeDatatypeMismatch      = "42804"
	CodeWrongObjectType       = "42809"
	CodeUndefinedFunction     = "42883"
	CodeUndefinedTable        = "42P01"
	CodeConfigurationLimit    = "53400"
	CodeObjectNotReady        = "55000" // object_not_in_prerequisite_state
	CodeObjectInUse           = "55006"
	CodeCantChangeParameter   = "55P02"
	CodeLockNotAvailable      = "55P03"
	CodeQueryCanceled         = "57014"
	CodeAdminShutdown         = "57P01"
	CodeCannotConnectNow      = "57P03"
	CodeDataCorrupted         = "XX001"
	CodeIndexCorrupted        = "XX002"
)

// Cause is the category of a server error, derived from its SQLSTATE. Only this file interprets classes of codes.
// Use HasCode to test for a single code.
type Cause uint8

// The causes, and the classes that belong to them (PostgreSQL documentation, "Error Codes").
const (
	CauseNone       Cause = iota // not a server error
	CauseConnection              // 08, 57P, 25P03: the connection, or the server, has ended
	CauseResources               // 53, 58: memory, disk, connections, I/O
	CauseConflict                // 40, 55006, 55P03, 57014: conflict with another session, or a timeout
	CauseState                   // 25, 55: a standby, a table without replica identity
	CauseLogin                   // 28, 3D: role, password, database
	CausePrivilege               // 42501
	CauseStatement               // 42, 3F, 0A, 54: unknown names, types and features
	CauseData                    // all others: values, constraints, triggers
	CauseDamage                  // XX001, XX002: damaged data, a damaged index
	CauseInternal                // XX: internal errors of PostgreSQL
)

// CauseOf returns the cause of the server's error in err.
func CauseOf(err error) Cause {
	var pgErr *pgconn.PgError
	if !errors.As(err, &pgErr) {
		return CauseNone
	}
	if len(pgErr.Code) != 5 {
		return CauseInternal
	}
	switch pgErr.Code {
	case CodeDataCorrupted, CodeIndexCorrupted:
		return CauseDamage
	case CodeObjectInUse, CodeLockNotAvailable, CodeQueryCanceled:
		return CauseConflict
	case CodeInsufficientPrivilege:
		return CausePrivilege
	case codeIdleInTransaction:
		return CauseConnection
	}
	switch pgErr.Code[:2] {
	case "08", "57":
		return CauseConnection
	case "53", "58":
		return CauseResources
	case "40":
		return CauseConflict
	case "25", "55":
		return CauseState
	case "28", "3D":
		return CauseLogin
	case "42", "3F", "0A", "54":
		return CauseStatement
	case "XX":
		return CauseInternal
	}
	return CauseData
}

// Transient reports whether the same statement may succeed later without a change to it, the tables or the role.
// That includes internal errors, because most are temporary.
func (c Cause) Transient() bool {
	switch c {
	case CauseNone, CauseConnection, CauseResources, CauseConflict, CauseState, CauseInternal:
		return true
	}
	return false
}

// endsDecoding reports whether an error raised during WAL decoding will recur at the same position. In decoding, an
// internal error concerns the data: that is how PostgreSQL reports a file that it cannot map to a table.
func (c Cause) endsDecoding() bool {
	switch c {
	case CauseNone, CauseConnection, CauseResources, CauseConflict:
		return false
	}
	return true
}

// HasCode reports whether err is a server error with one of these SQLSTATEs.
func HasCode(err error, codes ...string) bool {
	return IsServer(err) && slices.Contains(codes, CodeOf(err))
}

// CodeOf returns the SQLSTATE of the server's error in err, or "" if there is none.
func CodeOf(err error) string {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.Code
	}
	return ""
}

func hasClass(err error, classes ...string) bool {
	code := CodeOf(err)
	return len(code) >= 2 && slices.Contains(classes, code[:2])
}

// DefinitionChanged reports whether a query failed because a schema, table or column no longer has the name or type
// that the query expects.
func DefinitionChanged(err error) bool {
	return HasCode(err, CodeInvalidSchemaName, CodeUndefinedTable, CodeUndefinedColumn) || hasClass(err, "22")
}

// isInvalidExpression reports whether the server rejected an expression's syntax, names, constants or features.
func isInvalidExpression(err error) bool { return hasClass(err, "42", "3F", "22", "0A") }

// mayQuoteRow reports whether e is a data exception, or comes from a user's function.
func mayQuoteRow(e *pgconn.PgError) bool {
	return hasClass(e, "22", "38", "P0") || e.Routine == "exec_stmt_raise"
}
