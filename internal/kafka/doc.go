// Package kafka delivers records to Kafka, creates their topics, and keeps the checkpoint there.
//
//   - ClientOptions configures every client of the process.
//   - Topics looks up and creates topics.
//   - Producer writes a router.Batch and its checkpoint in one Kafka transaction.
//   - Publisher writes a batch without a transaction, for polling mode.
//   - Store reads checkpoints, and reads and writes the other records of the checkpoint topic.
//   - Principal finds the ACLs that a command lacks.
package kafka
