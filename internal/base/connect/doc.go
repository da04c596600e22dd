// Package connect has what the users of PostgreSQL and Kafka share when a server is not available: the first contact
// ([PingKafka]), waiting between attempts ([Sleep], [Backoff]), and logging a lasting problem once and then rarely
// ([LogLimiter], [Outage]). [SideBySide] is for servers that are far away.
//
// It imports only the standard library, so that the packages that open connections can use it too: replication for
// PostgreSQL and internal/kafka for Kafka. Its types are not safe for concurrent use.
package connect
