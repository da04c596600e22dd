// Package audit decides when the running connector compares a table with its topic, what it reports, and what it
// repairs. Package verify compares, and package difference sends. See DESIGN.md.
package audit
