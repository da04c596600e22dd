// Package debeziumserver runs Debezium's PostgreSQL connector in a real Kafka Connect worker.
//
// It needs Java 25, and Maven to download the jars once. Tests that use it have the build tag debezium.
package debeziumserver
