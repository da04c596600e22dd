// Package admin is the read-only HTTP server for metrics, health and status.
package admin
