package naming

import (
	"regexp"
	"slices"
	"strings"
)

// This file recognizes the columns that are named like a password, a key or a similar secret, and those in
// which an audit table keeps copies of other tables' rows.

// CategoryUUID is the category of the type uuid. The other categories are those of pg_type.typcategory.
const CategoryUUID = "uuid"

// CategorySQL is the category of t, a row of pg_type. A domain has the output function of its base type.
const CategorySQL = `CASE WHEN t.typoutput = 'pg_catalog.uuid_out'::regproc THEN '` + CategoryUUID +
	`' ELSE t.typcategory::text END`

const secretNumber = `cv[vc]2?|ssn|pan|pin|iban|credit_?card|(card|cc|social_security)_?(number|num|no)`

// These names must not grow: lineage.Secrets.WasSent assumes that every release has withheld them. A new name belongs
// in tableRules, so that a connector which has sent such a column is refused until its file decides about it.
var (
	wordBoundary   = regexp.MustCompile(`([a-z0-9])([A-Z])`)
	wordSeparators = regexp.MustCompile(`[^\pL\pN]+`)
	// secretName matches the end of a name, so that password_hash matches and password_algorithm does not.
	secretName = regexp.MustCompile(`(^|_)(pass(word|wd|phrase|code)s?|pwd?|secrets?|token|salt|credentials?|[ht]?otp|` +
		`(api|access|auth|client|hmac|master|private|secret|session|signing|encryption)_?keys?|` +
		`(api|access|auth|refresh|session)_?tokens?|([ht]?otp|mfa)_?(seed|key)|` +
		`(auth|authorization|recovery|backup|reset|verification)_?codes?|code_verifier|` + secretNumber + `)` +
		`(_?(hash|hashed|digest|encrypted|enc|ciphertext|value)|_(new|old|current|previous))*$`)
	// secretNumberName matches the secrets that are also stored as numbers.
	secretNumberName = regexp.MustCompile(`(^|_)(` + secretNumber + `)$`)
)

// tableRule has the names that are secrets only in some tables. A table's name alone is no guide: sessions may be those
// of a conference, and tokens may be coins.
type tableRule struct {
	table, column *regexp.Regexp
	except        *regexp.Regexp // columns; may be nil
	notUUID       bool
}

var tableRules = []tableRule{
	{table: regexp.MustCompile(``), column: ending(`jwts?(_(value|hash|digest|encrypted))?`)},
	{
		table: regexp.MustCompile(`(token|secret|credential|password|` +
			`(api|access|app|application|auth|client|license|private|secret|signing|encryption)_?key)s?(_store|_entity)?$`),
		column: regexp.MustCompile(`^((hashed|encrypted|raw)_)?(key|value)(_(value|hash|digest|encrypted))?$`),
	},
	{
		table:   regexp.MustCompile(`(^|(^|_)(spring|django|user|client|auth|login|http|web)_?)sessions?$`),
		column:  whole(`id|sid|sess|data|payload|session_?data|(.*_)?session_?id`),
		notUUID: true, // such an id identifies a row, and the cookie is another value
	},
	{
		table:  whole(`verification|(.*_)?(verification|o?auth|authorization|recovery|backup|reset)_?code`),
		column: whole(`identifier|value|code|code_?(hash|digest)`),
	},
	{table: ending(`credential`), column: ending(`data|key`), except: ending(`public_key`)},
	{table: ending(`protection_?key`), column: whole(`xml`)},
	{ // copies of rows, with the columns that are hidden in their own tables
		table: regexp.MustCompile(
			`(^|_)((audit|auditlog|version|revision|change_?log|logged_action)s?|history|histories)(_|$)`),
		column: whole(`object|object_changes|changes|audited_changes|changed|changed_fields|diff|modifications|` +
			`before|after|record|row_data|serialized_data|(old|new|previous)(_?(data|value|row|record))?`),
	},
}

// whole matches one of the names, with or without a plural.
func whole(names string) *regexp.Regexp { return regexp.MustCompile(`^(` + names + `)s?$`) }

// ending is whole for the last words of a name.
func ending(names string) *regexp.Regexp { return regexp.MustCompile(`(^|_)(` + names + `)s?$`) }

func (r tableRule) matchesColumn(column string) bool {
	isExcepted := r.except != nil && r.except.MatchString(column)
	return !isExcepted && r.column.MatchString(column)
}

// LooksSecret reports whether a column counts as a secret. category is that of its type; see CategorySQL.
func LooksSecret(table, column, category string) bool {
	switch category {
	case "B", "D", "E", "T": // a boolean, time, enum or interval, such as has_password
		return false
	case "N":
		return secretNumberName.MatchString(words(column))
	}
	return IsSecretName(column) || IsSecretInTable(table, column, category)
}

// IsSecretInTable reports whether a column looks like a secret that IsSecretName does not know, such as api_keys.value,
// sessions.id or audit_log.changes.
func IsSecretInTable(table, column, category string) bool {
	if slices.Contains([]string{"B", "D", "E", "N", "T"}, category) {
		return false
	}
	table, column = words(table), words(column)
	return slices.ContainsFunc(tableRules, func(r tableRule) bool {
		if r.notUUID && category == CategoryUUID {
			return false
		}
		return r.matchesColumn(column) && r.table.MatchString(table)
	})
}

// MayBeSecret reports whether a column of this name would look like a secret in some table, with some type.
func MayBeSecret(column string) bool {
	name := words(column)
	return IsSecretName(column) || slices.ContainsFunc(tableRules, func(r tableRule) bool { return r.matchesColumn(name) })
}

// IsSecretName reports whether a column of some type would look like a secret under this name, in any table.
func IsSecretName(column string) bool { return secretName.MatchString(words(column)) }

// words returns a name in lower case, with an underscore between its words.
func words(name string) string {
	isPlain := strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789_") == "" && !strings.Contains(name, "__")
	if isPlain { // most names, and the expressions are slow
		return name
	}
	return strings.ToLower(wordSeparators.ReplaceAllString(wordBoundary.ReplaceAllString(name, "${1}_$2"), "_"))
}
