// Package year runs the file that "walrelay init" writes through twelve months of an ordinary team, on a Kafka whose
// week lasts seconds. Its test needs the build tag year. See README.md.
package year
