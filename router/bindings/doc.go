// Package bindings keeps records in their topics and partitions when a migration renames tables or columns.
//
// [Mappings] remembers which columns the events of an outbox come from. [Placements] remembers what chooses the
// partition of a table's records. The checkpoint stores both.
package bindings
