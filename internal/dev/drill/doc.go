//go:build linux

// Command drill is an on-call exercise: it runs a shop with two connectors and breaks seven things in a secret order.
// README.md explains how to play it. Do not read faults.go if you want to.
package main
