// Package hosting has the parts of a managed service that tests put around their servers: PgBouncer, Kafka's quotas,
// and administrators who run the scripts of "walrelay check --fix". harness.Restricted and the fault test use them.
package hosting
