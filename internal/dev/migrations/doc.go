// Package migrations runs an application's migrations beside walrelay, with made-up rows between them, and compares the
// topics with the tables. Its test needs the build tag migrations. See README.md.
package migrations
