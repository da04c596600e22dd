// Package mapping remembers which columns the events of an outbox table come from, so that a migration moves no event
// to another topic or key. It works once per version of a table, and never for a row.
//
// Invariants:
//
//  1. A mapping is made when an entry first fits its table. Only the columns of that time are recognised, by their
//     names of that time.
//  2. A name in the entry is bound to a column's number when it is first used, and until it leaves the entry.
//  3. A dropped column passes its part on to a column with its name.
//  4. A table that takes the name of an outbox takes its mapping, by the names of the columns. So does a restored
//     table, and a new table of a pattern that has the same columns as an older one.
//  5. The stream has no column numbers. They follow from the order of the columns, which never changes; see align.
package bindings
