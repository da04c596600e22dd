// Package plan decides which tables a snapshot reads, and when.
//
// A [Selection] applies the configuration to the published tables. A [Schedule] hands reads to the Merger.
// [Requests] queues the reads that users ask for. A [Reporter] and [Warnings] show the outcome to operators.
package snapshot
