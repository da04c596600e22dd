// Package stale has the marks that say why a topic may not match its table. No other package builds or parses
// checkpoint.StaleMark.Reason. DESIGN.md has the table of who sets and what ends each kind.
package stale
