package config

import (
	"regexp"
	"slices"
	"strings"
)

// workingCopies matches (as schema.table) the temporary tables that tools create while they rebuild or alter a
// table. They duplicate its rows, including hidden columns, so only an exact name captures them.
//
// The list has only names that the tools are known to use. An application table with such a name also needs an
// exact name.
var workingCopies = []*regexp.Regexp{
	// pg_repack, sql/repack.sql: repack.log_OID and repack.table_OID; pg_reorg before it.
	regexp.MustCompile(`^(repack|reorg)\.(log|table)_[0-9]+$`),
	// pg_squeeze, create_transient_table: tmp_OID, in the schema of the table.
	regexp.MustCompile(`\.tmp_[0-9]{5,10}$`),
	// pg-osc (pg-online-schema-change), store.rb: shadow and audit table, with a suffix of six hexadecimal digits.
	regexp.MustCompile(`\.pgosc_(st|at)_.+_[0-9a-f]{6}$`),
	// The same file: the replaced table, which is kept without --drop.
	regexp.MustCompile(`\.pgosc_op_table_.`),
	// pgroll, TemporaryName and DeletionName: tables that a migration has not completed yet.
	regexp.MustCompile(`\._pgroll_(new|del)_`),
	// gh-ost and similar tools: the copy, its change log, and the replaced table.
	regexp.MustCompile(`\._.+_(gho|ghc|del)$`),
	// pg_partman, create_parent: template_SCHEMA_TABLE, in the extension's schema. It never has rows.
	regexp.MustCompile(`^partman\.template_`),
	// TimescaleDB: the storage of compressed chunks. Its rows are read through the chunks.
	regexp.MustCompile(`^_timescaledb_internal\.(_compressed_hypertable_[0-9]+|compress_.+|.+_compressed)$`),
}

// replacement matches the working copies that end under the name of an application's table.
var replacement = regexp.MustCompile(`^(pgosc_st_.+_[0-9a-f]{6}|_pgroll_new_.+|_.+_gho)$`)

// isWorkingCopy reports whether a table is a tool's working copy.
func isWorkingCopy(schema, table string) bool {
	name := schema + "." + table
	return slices.ContainsFunc(workingCopies, func(copied *regexp.Regexp) bool { return copied.MatchString(name) })
}

// Capture reports whether a table is captured. It is like Match, except that a working copy needs an exact name.
func (g Globs) Capture(schema, table string) bool {
	if !g.Match(schema, table) {
		return false
	}
	isNamed := slices.ContainsFunc(g, func(p string) bool { return isExact(p) && (Globs{p}).Match(schema, table) })
	return isNamed || !isWorkingCopy(schema, table)
}

// Explicit reports whether a table is excluded, or listed by its exact name. That overrides what the patterns say
// about the table that it is a partition of. A pattern that excludes a replacement says nothing, because no pattern
// captures one, and the exclusion must not pass to the table that it becomes.
func (g Globs) Explicit(schema, table string) bool {
	return slices.ContainsFunc(g, func(p string) bool {
		pattern, excludes := strings.CutPrefix(p, "!")
		return (excludes || isExact(p)) && (Globs{pattern}).Match(schema, table) &&
			(isExact(pattern) || !replacement.MatchString(table))
	})
}

// isExact reports whether a pattern selects exactly one name.
func isExact(pattern string) bool {
	_, exact := ExactName(pattern)
	return exact && !strings.HasPrefix(pattern, "!")
}
