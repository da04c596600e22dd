package check

import (
	"context"
	"fmt"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/replication"
)

var (
	wordBoundary = regexp.MustCompile(`([a-z0-9])([A-Z])`)
	// secretName matches the end of a name, so that password_hash matches and password_algorithm does not.
	secretName = regexp.MustCompile(`(^|_)(pass(word|wd|phrase|code)|pwd?|secret|token|salt|credentials?|[ht]?otp|` +
		`(api|access|auth|client|master|private|secret|session|signing|encryption)_?key|` +
		`(auth|authorization|recovery|backup|reset|verification)_?codes?|code_verifier|` + secretNumber + `)` +
		`(_?(hash|hashed|digest|encrypted|enc|ciphertext|value)|_(new|old|current|previous))*$`)
	// secretNumberName matches the secrets that are also stored as numbers.
	secretNumberName = regexp.MustCompile(`(^|_)(` + secretNumber + `)$`)
)

const secretNumber = `cv[vc]2?|ssn|pan|pin|iban|credit_?card|(card|cc|social_security)_?(number|num|no)`

// looksSecret reports whether a column's name suggests a password, a key or a similar secret.
func looksSecret(column string) bool { return secretName.MatchString(words(column)) }

func words(name string) string {
	return strings.ToLower(wordBoundary.ReplaceAllString(name, "${1}_$2"))
}

// Column is a column of a table, and what happens to it.
type Column struct {
	Name string `json:"name"`
	Type string `json:"type"`
	// Treatment is clear, masked, excluded, not published, or event for the columns of an outbox.
	Treatment string `json:"treatment"`
	Mask      string `json:"mask,omitempty"`
	Secret    bool   `json:"looks_secret,omitempty"`
	// Key means that it is part of the primary key or the replica identity, so it cannot be excluded.
	Key bool `json:"key,omitempty"`
}

// ReadColumns returns the columns of tables, without their treatment. It reads no rows.
func ReadColumns(ctx context.Context, conn *replication.Conn, oids []uint32) (map[uint32][]Column, error) {
	rows := catalogsql.Query(ctx, conn, `
SELECT a.attrelid, a.attname::text, pg_catalog.format_type(a.atttypid, a.atttypmod), t.typcategory::text,
       EXISTS (SELECT FROM pg_catalog.pg_index i
                WHERE i.indrelid = a.attrelid AND (i.indisprimary OR i.indisreplident)
                  AND array_position(i.indkey, a.attnum) < i.indnkeyatts)
  FROM pg_catalog.pg_attribute a JOIN pg_catalog.pg_type t ON t.oid = a.atttypid
 WHERE a.attrelid = ANY ($1) AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attrelid, a.attnum`, oids)
	var (
		oid      uint32
		c        Column
		category string
	)
	columns := map[uint32][]Column{}
	_, err := pgx.ForEachRow(rows, []any{&oid, &c.Name, &c.Type, &category, &c.Key}, func() error {
		c.Secret = strings.Contains("SUA", category) && looksSecret(c.Name) ||
			category == "N" && secretNumberName.MatchString(words(c.Name))
		columns[oid] = append(columns[oid], c)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list columns: %w", err)
	}
	return columns, nil
}

// HidingEntry returns the entry of source.columns that hides the secrets among a table's columns, or "". With future,
// the entry is also valid while they do not exist.
func HidingEntry(table string, columns []Column, future bool) string {
	var excluded, masked, all, parts []string
	for _, c := range columns {
		if c.Secret {
			all = append(all, quoting.YAML(c.Name))
		}
		if c.Secret && c.Key {
			masked = append(masked, quoting.YAMLKey(c.Name)+": sha256")
		} else if c.Secret {
			excluded = append(excluded, quoting.YAML(c.Name))
		}
	}
	if excluded != nil {
		parts = append(parts, "exclude: ["+strings.Join(excluded, ", ")+"]")
	}
	if masked != nil {
		parts = append(parts, "mask: {"+strings.Join(masked, ", ")+"}")
	}
	if parts == nil {
		return ""
	} else if future {
		parts = append(parts, "gone: ["+strings.Join(all, ", ")+"]")
	}
	return quoting.YAMLKey(table) + ": {" + strings.Join(parts, ", ") + "}"
}
