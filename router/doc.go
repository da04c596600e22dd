// Package router turns changes into records: it decides topic, key, value and headers, hides columns, and builds dead
// letters. It opens no connection, but Route can block in the lookups that Options provides: the catalog, Kafka's topics
// and the schema registry.
//
// Router.Route appends records to a Batch, which internal/kafka delivers. Package format encodes column values, and
// package outbox turns outbox rows into events. Topic names of tables are decided in topicname.go.
//
// Packages lookup, lineage, bindings and registry provide the callbacks, and connector.NewRouter puts them together.
package router
