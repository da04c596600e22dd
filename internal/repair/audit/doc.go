// Package audit decides when the running connector compares a table with its topic, what it reports, and what it
// repairs. Package verify compares, a Sweeper deletes, and the Merger reads rows. See DESIGN.md.
package audit
