// Package relay runs the connector that streams the WAL. It starts the components in order, runs the loop from the
// stream to Kafka, decides what an error means, and reports the status.
//
// The start order is an invariant (DESIGN, invariant 3): acquire the slot, which is the lease; fence older instances;
// then read the checkpoint.
package relay
