// Package content describes what the records of a table contain, and finds out when its earlier records stop matching.
// The connector, verify and check --migration all use it. See DESIGN.md.
package content
