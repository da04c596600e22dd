// Command acceptance tries walrelay on a database and a Kafka cluster that a person names, such as those of a hosted
// service. README.md has its steps, and the rights that it needs.
package main
