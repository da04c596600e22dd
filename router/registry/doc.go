// Package registry is the client of a schema registry with Confluent's API, or of AWS Glue. It registers the router's
// schemas and decodes records for the commands that read topics.
package registry
