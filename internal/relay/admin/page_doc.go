// Package statuspage is the status page of the admin server: static files, and the two endpoints that they read.
//
// The files contain no data and are public. The endpoints require admin.token if there is one. Anything that can
// contain a row's values is served only if there is one.
package admin
