// Package postgres sets up and uses SQL sessions on a server that walrelay shares with an application.
//
// The sessions have their own settings even through a pooler, take turns at a limit on connections, and accept the
// options of libpq. The package also makes catalog queries cheap to repeat and to run for many tables, and checks the
// SQL conditions of users. Package replication has the replication protocol.
package postgres
