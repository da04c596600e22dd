// Package ownership finds the other connectors of a database, and the slots, topics and outboxes that they use.
// DESIGN.md lists the evidence.
package ownership
