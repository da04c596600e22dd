//go:build linux

// Command drill is an on-call exercise: it runs a shop with a connector and breaks six things in a secret order.
// README.md explains how to play it. Do not read faults.go if you want to.
package main
