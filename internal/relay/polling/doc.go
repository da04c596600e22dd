// Package polling publishes outbox tables without logical replication. It reads unmarked rows, publishes them, and
// then marks or deletes them. No transaction spans both systems, so delivery is at least once. Any number of
// instances can share the work; docs/reference/polling.md describes the ordering guarantees.
//
// A round is two READ COMMITTED transactions:
//  1. Before they begin, find the shards with pending rows. Keys are hashed into 64 shards.
//  2. Take transaction-level advisory locks on some of these shards. Later statements see what the previous holder
//     committed, because a lock is released only after the commit is visible.
//  3. List the shards' pending rows in order, without locking them.
//  4. Commit synchronously, which flushes the commits of these rows. Repeat steps 2 and 3 in a second transaction, and
//     keep the rows that are in both lists.
//  5. Lock and read them in chunks with FOR UPDATE SKIP LOCKED. A listed row that is not returned is locked or was
//     changed concurrently. Later rows with its key wait for another round, so that they do not overtake it.
//  6. Publish, and wait for Kafka's acknowledgements.
//  7. Mark or delete the acknowledged rows, and commit.
//
// Invariants:
//   - A row is published only after its commit is on disk, so no crash undoes an event.
//   - A row is marked only after Kafka has it, so nothing is lost.
//   - One instance at a time publishes a key's rows, and first publications follow the order of the list. A failure
//     between steps 6 and 7 repeats at most that batch, in the same order.
package polling
