package sandbox

import (
	"context"
	"fmt"
	"os"
	"slices"

	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/connector"
)

// File is one of production's files. Its text is nil if Options.Draft provides it.
type File struct {
	Text   []byte
	config config.Config
}

// ParseFile finds the problems of a file before any server starts. Like Run, it removes libpq's variables.
func ParseFile(text []byte) (File, error) {
	if err := unsetLibpqVariables(); err != nil {
		return File{}, err
	}
	unused := servers{dsn: "postgres://127.0.0.1:1/dev", broker: "127.0.0.1:1", registry: "http://127.0.0.1:1"}
	_, c, err := config.Portable(text, os.LookupEnv, (&supervisor{servers: &unused}).keys())
	if err != nil {
		return File{}, err
	}
	if c.Format.Registry.Kind == config.RegistryGlue {
		return File{}, connector.Usagef("format.schema-registry.kind is glue, and walrelay dev has a stand-in only for " +
			"Confluent's registry; use a copy of the file without that key")
	}
	if c.Snapshot.Mode == config.SnapshotOnly {
		return File{}, connector.Usagef("snapshot.mode is only, so the connector would not stream; " +
			"use a copy of the file without that key")
	}
	return File{text, c}, nil
}

// validate finds the other problems of the user's input.
func (o Options) validate() error {
	if reason, remedy := config.NewDSN(o.DSN).Check(); o.DSN != "" && reason != "" {
		return connector.Usagef("--dsn: %s; %s", reason, remedy)
	}
	if o.Major != 0 && o.DSN != "" {
		return connector.Usagef("--postgres is for the temporary database, and --dsn names your own; leave one out")
	}
	if o.Major != 0 && !slices.Contains(pgserver.Majors(), o.Major) {
		return connector.Usagef("--postgres %d is not supported; use one of %v", o.Major, pgserver.Majors())
	}
	named := map[string]bool{}
	for _, f := range o.Files {
		if named[f.config.Name] {
			return connector.Usagef("two files have the name %s; give -c one file for each connector", f.config.Name)
		}
		named[f.config.Name] = true
	}
	return nil
}

// keys returns the values that direct a configuration to the servers.
func (v *supervisor) keys() map[string]string {
	keys := map[string]string{"source.dsn": v.servers.dsn, "kafka.brokers": v.servers.broker, "admin.listen": v.admin}
	if v.servers.registry != "" {
		keys["format.schema-registry.url"] = v.servers.registry
	}
	if v.slot != "" {
		keys["source.slot"], keys["source.publication"] = v.slot, v.publication
	}
	return keys
}

// plan returns the connector's file for a schema, and its configuration.
func (v *supervisor) plan(ctx context.Context, now schema) (text []byte, c config.Config, err error) {
	file, keys := v.file.Text, v.keys()
	if file == nil {
		if file, err = v.o.Draft(ctx, v.servers.dsn, v.servers.broker); err != nil {
			return nil, c, err
		}
		if now, err = v.servers.readSchema(ctx); err != nil { // the draft may have newer tables
			return nil, c, err
		}
		keys["kafka.compression"] = "gzip" // of the two that init offers, every client reads this one
	}
	if _, c, err = config.Portable(file, os.LookupEnv, keys); err != nil {
		return nil, c, err
	}
	// CREATE TABLE outbox; INSERT …: the row is older than the connector's next start, but nobody else has sent it.
	for i, o := range c.Outbox {
		if !v.inSetUp && omitsExistingRows(o) && now.hasOnlyNewKeyedTables(o.Table, v.initial) {
			keys[fmt.Sprintf("outbox.%d.snapshot", i)] = config.OutboxAll
		}
	}
	return config.Portable(file, os.LookupEnv, keys)
}

// omitsExistingRows reports whether a first start may skip or refuse the rows that an outbox has.
func omitsExistingRows(o config.Outbox) bool {
	if o.Snapshot != "" {
		return o.Snapshot == config.OutboxNone
	}
	return o.After == config.AfterKeep && o.Published.Column == ""
}

// configure writes the connector's file for a schema, and prepares its tables.
func (v *supervisor) configure(ctx context.Context, now schema) error {
	text, c, err := v.plan(ctx, now)
	if err != nil {
		return err
	}
	if err := os.WriteFile(v.configFile, text, 0o600); err != nil {
		return fmt.Errorf("write the connector's configuration: %w", err)
	}
	v.config, v.configured, v.handled = c, now, now
	if len(now) > 0 && c.Source.Mode != config.ModePolling {
		v.setIdentities(ctx)
	}
	return nil
}

// setIdentities does for the tables without a key what production's fix.sql has done, which is no migration. A failure
// ends nothing, because the connector then reports the table.
func (v *supervisor) setIdentities(ctx context.Context) {
	applied, err := v.o.SetIdentities(ctx, v.config)
	for _, statement := range applied {
		v.o.Notify("as the script of check --fix does in production: " + statement)
	}
	if err != nil && ctx.Err() == nil {
		v.o.Notify("cannot give the tables without a key a replica identity: " + err.Error())
	}
}

// installGuard lets migrations meet the guard, as in production. It must follow the set-up, which may load a dump that
// has a guard. The developer's own database gets none, because it would stay there after kill -9. A failure ends
// nothing, because the connector works without the guard.
func (v *supervisor) installGuard(ctx context.Context) {
	if v.o.DSN != "" || v.config.Source.Mode == config.ModePolling {
		return
	}
	if err := v.o.InstallGuard(ctx, v.config); err != nil && ctx.Err() == nil {
		v.o.Notify("cannot install the guard: " + err.Error())
	}
}
