// Package fold has what it takes to fold a topic by key in bounded memory: a reader of committed records, a parser of
// their values, and a store that spills to disk. verify compares such a fold with a table, and a sweep finds the keys
// to delete in it.
package fold
