package sandbox

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
	"github.com/walrelay/walrelay/internal/config"
)

// schemaInterval is the time between two reads of the schema. Two equal ones count as the end of a migration.
const schemaInterval = 400 * time.Millisecond

// supervisor keeps a connector running through changes of the schema. One goroutine uses it at a time.
type supervisor struct {
	o       Options
	servers *servers
	process *pgserver.Child // nil before the first start
	config  config.Config

	file              File
	configFile, admin string
	// Whatever has these names may be dropped; see chooseNames. Polling has neither.
	slot, publication string
	streamed          bool // at least once
	inSetUp           bool // --setup may use the file, and its tables need not count as new

	initial    schema // the file decides about the existing rows of these tables
	configured schema // for which config was written
	handled    schema // the last one that adapt has seen
	reported   string // the last error
}

// supervisors has one supervisor for each file.
type supervisors []*supervisor

func newSupervisors(o Options, s *servers, files []File) (all supervisors) {
	for i, f := range files {
		v := &supervisor{o: o, servers: s, file: f, config: f.config, configFile: s.configFiles[i], admin: s.admins[i]}
		if len(files) > 1 {
			v.o.Notify = func(message string) { o.Notify(f.config.Name + ": " + message) }
		}
		all = append(all, v)
	}
	return all
}

// each runs a step for every connector, also after a failure.
func (all supervisors) each(ctx context.Context, step func(*supervisor, context.Context) error) (failures error) {
	for _, v := range all {
		err := step(v, ctx)
		if err != nil && len(all) > 1 {
			err = fmt.Errorf("%s: %w", v.config.Name, err)
		}
		failures = errors.Join(failures, err)
	}
	return failures
}

// setUp runs --setup. The files are written before it, which may call walrelay, and again for its tables.
func (all supervisors) setUp(ctx context.Context, o Options, env []string) error {
	if err := all.each(ctx, (*supervisor).beforeSetUp); err != nil || o.Setup == "" {
		return err
	}
	// Standard output is for the records, or for the command.
	code, err := runCommand(ctx, []string{"sh", "-c", o.Setup}, env, o.Stderr, o.Stderr)
	if err != nil {
		return err
	}
	if code == 128+int(syscall.SIGINT) {
		return errors.New("--setup was interrupted")
	}
	if code != 0 {
		return fmt.Errorf("--setup failed with exit code %d; see its output above, and make sure that it "+
			"connects to $DATABASE_URL (use single quotes, so that your shell does not expand that)", code)
	}
	return all.each(ctx, (*supervisor).afterSetUp)
}

func (v *supervisor) beforeSetUp(ctx context.Context) (err error) {
	if v.initial, err = v.servers.readSchema(ctx); err != nil {
		return err
	}
	v.inSetUp = v.o.Setup != ""
	return v.configure(ctx, v.initial)
}

func (v *supervisor) afterSetUp(ctx context.Context) error {
	v.inSetUp = false
	if err := v.servers.withDatabase(ctx, v.dropUnusedPublications); err != nil {
		return err
	}
	now, err := v.servers.readSchema(ctx)
	if err != nil {
		return err
	}
	if v.file.Text != nil {
		v.initial = now // snapshot: none is the user's choice for such rows, and not a guess of init
	}
	return v.configure(ctx, now)
}

// startFirst starts the connector. A failure keeps the command from running, unless its migrations may be the remedy.
func (v *supervisor) startFirst(ctx context.Context) error {
	err := v.start(ctx)
	awaitsTables := errors.Is(err, errExited) && v.configured.lacksTableOf(v.config)
	switch {
	case err == nil:
	case len(v.o.Command) == 0:
		v.report(ctx, err)
	case awaitsTables:
		v.reported = err.Error()
		v.o.Notify("the connector starts again when the command has created its tables")
	default:
		return err
	}
	return nil
}

// verifyStreamed keeps a command from passing with a file that does not fit its tables.
func (v *supervisor) verifyStreamed(ctx context.Context) error {
	if v.streamed {
		return nil
	}
	now, err := v.servers.readSchema(ctx)
	if err != nil {
		return err
	}
	if err := v.startAfresh(ctx, now); err != nil { // the command may have ended right after its migrations
		return fmt.Errorf("%w; it has never streamed; if a table is missing, create it with --setup", err)
	}
	return nil
}

// watch follows the schema until ctx ends. No error ends it, because the next migration may remove the cause.
func (v *supervisor) watch(ctx context.Context) {
	previous := v.handled
	for connect.Sleep(ctx, schemaInterval) == nil {
		now, err := v.servers.readSchema(ctx)
		if err == nil && slices.Equal(now, previous) {
			err = v.adapt(ctx, now)
		}
		if err != nil {
			v.report(ctx, err)
		}
		previous = now
	}
}

// report prints an error, unless it repeats the last one.
func (v *supervisor) report(ctx context.Context, err error) {
	if ctx.Err() == nil && err.Error() != v.reported {
		v.reported = err.Error()
		v.o.Notify(v.reported + "; waiting for a change of the schema")
	}
}

// adapt restarts the connector if it cannot follow the schema by itself.
func (v *supervisor) adapt(ctx context.Context, now schema) error {
	running := v.process != nil && v.process.Running()
	switch {
	case !running && slices.Equal(now, v.configured):
		return errExited
	case running && slices.Equal(now, v.handled):
		return nil
	case !running, now.replaces(v.handled, v.config):
		return v.startAfresh(ctx, now)
	}
	_, c, err := v.plan(ctx, now)
	if err != nil {
		return err
	}
	// A running connector finds a new table only with its next catalog polls, which is too late for a test.
	hasNewTable := c.Source.Mode != config.ModePolling && now.adds(v.handled, c)
	v.handled = now
	if !hasNewTable && slices.Equal(outboxTables(c), outboxTables(v.config)) && reflect.DeepEqual(c.Source, v.config.Source) {
		return nil
	}
	// With its checkpoint, the connector neither repeats nor skips an event of the other outboxes.
	v.o.Notify(logmsg.DevRestart)
	if err := errors.Join(v.stop(), v.configure(ctx, now)); err != nil {
		return err
	}
	if err := v.start(ctx); !errors.Is(err, errExited) {
		return err
	}
	return v.startAfresh(ctx, now)
}

// startAfresh starts a connector without a checkpoint. Its topics stay, because consumers are reading them.
func (v *supervisor) startAfresh(ctx context.Context, now schema) error {
	v.o.Notify("starting the connector afresh for the current schema")
	if err := v.stop(); err != nil {
		return err
	}
	if err := v.servers.withDatabase(ctx, v.dropSlotsAndPublications); err != nil {
		return err
	}
	err := v.servers.kafka.DeleteTopic(v.config.Kafka.CheckpointTopic)
	if err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
		return fmt.Errorf("delete the checkpoint: %w", err)
	}
	if err := v.configure(ctx, now); err != nil {
		return err
	}
	return v.start(ctx)
}
