// Package undelivered keeps the events that have become dead letters visible, and sends or dismisses them on request.
// See DESIGN.md.
package undelivered
