// Package recovery moves a connector's checkpoint and slot: after a lost slot, or to a position that an operator names.
// It gathers evidence, decides, and acts. DESIGN.md has the rules.
package recovery
