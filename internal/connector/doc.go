// Package connector has what a running connector and all commands have in common.
//
//   - [Spec] is what the configuration becomes. The connections to PostgreSQL and Kafka are opened from it.
//   - [NewRouter] and [NewStaticRouter] create every router.
//   - A [Supervisor] starts one session after another, and a [Phase] says what the connector is doing.
package connector
