// Package partitions handles the partition changes that logical replication does not send: ATTACH, DETACH, DROP and
// TRUNCATE of a partition that is published through its root.
//
// A [Watcher] finds them in the catalog. A [Tracker] schedules a read of attached partitions, and reports rows that
// left a table without a delete.
//
// A [ChildTracker] accounts for the rows of INHERITS children that leave their parent.
package partitions
