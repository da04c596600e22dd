// Package audit decides when the running connector compares a table with its topic, what it reports, and what it
// repairs. Package verify compares, and a sweep.Sender sends. See DESIGN.md.
package audit
