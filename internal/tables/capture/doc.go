// Package capture keeps the topics of the captured tables complete while the stream runs. It connects the
// snapshot.Merger to its readers and to everything that orders a read: the first start, new tables, requests,
// attached partitions, membership changes and deleted topics.
//
//   - A [Planner] queries the catalog to decide what a session must read.
//   - A [Coordinator] runs in the relay's loop. It sees each change, and adds snapshot rows to the batches.
//   - A [CatalogWatcher] runs on another goroutine and produces an [Update] for the Coordinator.
//   - Packages membership, content and partitions notice, tablestate remembers and decides, and repair acts.
//   - [State] is the only part that outlives a session.
package capture
