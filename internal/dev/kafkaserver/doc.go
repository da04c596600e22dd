// Package kafkaserver runs temporary Apache Kafka clusters (KRaft, one or three nodes) for tests and benchmarks
// that need a real broker.
// It needs Java 25, and Maven to download the jars once. pom.xml pins their versions.
package kafkaserver
