// Package lineage knows where the rows of a table come from, and applies the configuration accordingly: to the whole of
// a partition tree, to a table under its later names, and to tables that look like copies.
//
// A partition has a name of its own, and its rows arrive under that name with some publications and after DETACH.
// PostgreSQL forgets a table's former names and parent, so the checkpoint keeps them.
//
// Invariants:
//
//  1. The nearest table that source.tables excludes, or names exactly, decides: the table itself, then its ancestors.
//  2. An exclusion reaches every later name of its table, and every current and former partition and INHERITS child.
//  3. A selection reaches only the partitions that were published under their own name while they were attached.
//     It reaches children only through Families.
//  4. A table that looks like a copy of a protected one is not selected until the configuration decides. A table that
//     is captured already stays so.
//  5. Likeness only withholds rows. It never selects a table.
//  6. Only its own name selects a former outbox, a new copy of an outbox, or another connector's (outboxes.go).
//
// Each catalog poll calls Refresh. It merges the catalog into what is known (refresh.go), collects the protected tables
// (originals.go), and judges the others against them (doubt.go, judge.go, resemble.go). Inspect does the same for a
// table in the stream (stream.go). Selects gives the answer (lineage.go), and Bind what to store (tracker.go).
//
// Likeness is a safety net. Exact names in source.tables and include lists are the guarantee.
package lineage
