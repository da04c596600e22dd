// Package snapshot reads the rows that are in the tables and merges them into the stream,
// exactly, without holding an MVCC snapshot open (see DESIGN.md in this directory).
//
//	catalog ──► Merger ──orders──► Readers ──chunks──► Merger ──rows──► router
//	                ▲
//	   the stream's changes
//
// The Merger is pure: it decides what to read, which rows a change has superseded, and
// when to emit the rest. The Readers are connections that execute its orders. Neither
// depends on Kafka.
//
// A [Selection] applies the configuration to the published tables. A [Schedule] hands reads to the Merger.
// [Requests] queues the reads that users ask for. A [Reporter] and [Warnings] show the outcome to operators.
package snapshot
