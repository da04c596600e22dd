// Package testhook lets a test interfere with a running connector: kill it at a numbered step, or hold back its
// catalog polls.
package testhook
