package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// defaultPartitions is the default of topics.partitions.
const defaultPartitions = 6

// settings are keys of walrelay's configuration, with at most one dot.
type settings map[string]any

// applyTo sets the keys in a parsed file.
func (s settings) applyTo(file settings) {
	for path, value := range s {
		section, key, nested := strings.Cut(path, ".")
		switch keys, exists := file[section].(settings); {
		case !nested:
			file[path] = value
		case exists:
			keys[key] = value
		default:
			file[section] = settings{key: value}
		}
	}
}

// newName returns a name for a connector.
func (b *bench) newName() string {
	b.names++
	return fmt.Sprint("bench", b.names)
}

// job is the task of one connector in one run.
type job struct {
	name     string // also that of its slot, and the prefix of its topics
	table    string
	dir      string
	settings settings
}

// withJob calls f with a new job, and then removes the job's slots and topics.
func (b *bench) withJob(ctx context.Context, table string, f func(*job) error) error {
	j := &job{name: b.newName(), table: table, dir: b.dir}
	j.settings = settings{
		"name": j.name, "source.dsn": b.db.dsn, "source.slot": j.name, "source.tables": []string{"public." + table},
		"source.publication": "bench", "source.publication-mode": "existing", "snapshot.mode": "never",
		"kafka.brokers": []string{b.kafka.addr}, "admin.listen": "", "log.level": "warn",
		"topics.config": settings{"cleanup.policy": "delete"}, // as broker.createTopics makes them
	}
	if err := f(j); err != nil {
		return err
	}
	return errors.Join(b.db.dropSlots(ctx, j.name+"%"), b.kafka.deleteTopics(ctx))
}

// topic returns the topic of the job's table.
func (j *job) topic() string { return j.name + ".public." + j.table }

// writeConfig returns the path of a configuration file with the job's settings.
func (j *job) writeConfig() (string, error) {
	nested := settings{}
	j.settings.applyTo(nested)
	text, err := json.MarshalIndent(nested, "", " ") // JSON is YAML
	if err != nil {
		return "", err
	}
	path := filepath.Join(j.dir, j.name+".yaml")
	return path, os.WriteFile(path, text, 0o600)
}

// command runs a walrelay command for a job.
func (b *bench) command(ctx context.Context, j *job, args ...string) (usage, error) {
	config, err := j.writeConfig()
	if err != nil {
		return usage{}, err
	}
	return b.runTimed(ctx, append(args, "-c", config)...)
}

// relay is a build of walrelay, with settings that distinguish it from the other subjects.
type relay struct {
	name, binary string
	settings     settings
	job          string // for init --for; empty for both events and tables
}

const forEvents, forTables, forWarehouse = "events", "tables", "warehouse"

func (b *bench) relay() relay { return relay{name: "walrelay", binary: b.binary} }

// relays returns the build under test, and the baseline if there is one.
func (b *bench) relays() []relay {
	if b.baseline == "" {
		return []relay{b.relay()}
	}
	return []relay{b.relay(), {name: "baseline", binary: b.baseline}}
}

func (r relay) String() string { return r.name }

func (r relay) run(ctx context.Context, j *job, observe observer) error {
	maps.Copy(j.settings, r.settings)
	config, err := j.writeConfig()
	if err != nil {
		return err
	}
	return runDaemon(ctx, exec.Command(r.binary, "run", "-c", config), observe)
}
