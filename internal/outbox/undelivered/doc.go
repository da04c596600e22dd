// Package undelivered handles the events that cannot be delivered. Such an event waits, or becomes a dead letter. A
// dead letter stays visible until an operator has it sent or dismisses it; see DESIGN.md.
package undelivered
