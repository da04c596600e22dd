package sandbox

import (
	"context"
	"fmt"
	"os"

	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/connector"
)

// validate finds the problems of the user's input before any server starts. Without a file it returns the defaults.
func validate(file []byte, dsn string) (config.Config, error) {
	if reason, remedy := config.NewDSN(dsn).Check(); dsn != "" && reason != "" {
		return config.Config{}, connector.Usagef("--dsn: %s; %s", reason, remedy)
	}
	if file == nil {
		return config.Default(), nil
	}
	unused := servers{dsn: "postgres://127.0.0.1:1/dev", broker: "127.0.0.1:1", registry: "http://127.0.0.1:1"}
	_, c, err := config.Portable(file, os.LookupEnv, unused.keys())
	if err != nil {
		return c, err
	}
	if c.Format.Registry.Kind == config.RegistryGlue {
		return c, connector.Usagef("format.schema-registry.kind is glue, and walrelay dev has a stand-in only for " +
			"Confluent's registry; use a copy of the file without that key")
	}
	if c.Snapshot.Mode == config.SnapshotOnly {
		return c, connector.Usagef("snapshot.mode is only, so the connector would not stream; " +
			"use a copy of the file without that key")
	}
	return c, nil
}

// keys returns the values that direct a configuration to these servers.
func (s *servers) keys() map[string]string {
	keys := map[string]string{"source.dsn": s.dsn, "kafka.brokers": s.broker, "admin.listen": s.admin}
	if s.registry != "" {
		keys["format.schema-registry.url"] = s.registry
	}
	if s.slot != "" {
		keys["source.slot"], keys["source.publication"] = s.slot, s.slot
	}
	return keys
}

// plan returns the connector's file for a schema, and its configuration.
func (v *supervisor) plan(ctx context.Context, now schema) (text []byte, c config.Config, err error) {
	file, keys := v.o.File, v.servers.keys()
	if file == nil {
		if file, err = v.o.Draft(ctx, v.servers.dsn, v.servers.broker); err != nil {
			return nil, c, err
		}
		keys["kafka.compression"] = "gzip" // of the two that init offers, every client reads this one
	}
	if _, c, err = config.Portable(file, os.LookupEnv, keys); err != nil {
		return nil, c, err
	}
	// CREATE TABLE outbox; INSERT …: the row is older than the connector's next start, but nobody else has sent it.
	for i, o := range c.Outbox {
		if omitsExistingRows(o) && now.hasOnlyNewKeyedTables(o.Table, v.initial) {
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

// configure writes the connector's file for a schema.
func (v *supervisor) configure(ctx context.Context, now schema) error {
	text, c, err := v.plan(ctx, now)
	if err != nil {
		return err
	}
	if err := os.WriteFile(v.servers.configFile, text, 0o600); err != nil {
		return fmt.Errorf("write the connector's configuration: %w", err)
	}
	v.config, v.configured, v.handled = c, now, now
	return nil
}
