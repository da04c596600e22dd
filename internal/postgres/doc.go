// Package postgres sets up and uses SQL sessions on a server that walrelay shares with an application.
//
// The sessions have their own settings even through a pooler, take turns at a limit on connections, and accept the
// options of libpq. The package also checks the SQL conditions of users, and makes catalog queries cheap:
//
//   - [QueryRow] and [Query] take one round trip, and keep the plan.
//   - [Together] sends the queries of independent steps in shared round trips.
//   - [QueryTable] asks about many tables in one statement.
//   - [Relist] fetches only the rows that have changed.
//
// Package replication has the replication protocol.
package postgres
