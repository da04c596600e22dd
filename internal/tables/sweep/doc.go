// Package sweep repairs a topic without emptying it. After a table is read again, it finds the keys that are live in
// the topic and have only old records, and has them deleted. DESIGN.md explains why that is exact.
//
// A [Sender] sends what a comparison has found: deletes for the extra keys, and the rows that differ.
package sweep
