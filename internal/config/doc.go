// Package config loads walrelay's YAML file into one struct, Config. Decoding is strict, and all but three keys
// have defaults.
//
// The operator sees all problems at once, before any connection is opened, each with its path, value, reason and
// remedy. Other packages need not read the environment and cannot print a password by accident.
//
// Loading has three steps:
//
//	Default() → decode the file over it → Validate
//
// Decoding and validation append to one list of problems instead of returning at the first. The table in fields.go
// declares each key: its description, defaults, choices, bounds, reload class and polling rule, and whether it names
// tables. Default, Validate, Config.Reload, Config.Print and Schema all use that table, so they stay consistent.
package config
