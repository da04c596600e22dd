// Package policy has the decisions about a table's repair, as pure functions: which state a table is in, what a need
// causes, and whether a key may be deleted. The connector, verify and check --migration all ask it.
package tablestate
