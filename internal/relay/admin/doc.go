// Package admin is the read-only HTTP server for metrics, health, the status and the status page.
package admin
