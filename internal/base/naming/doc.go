// Package naming has the rules about names. It parses the templates for topics and keys, makes a table's name fit for
// a topic, and recognizes the usual names of outbox columns and of secrets.
package naming
