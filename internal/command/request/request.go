package request

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/replication"
)

// target is the connector that receives a request.
type target struct {
	connector.Spec
	leaves map[string]*replication.Table // see findLeaves
}

// New builds a request from command-line arguments. Tables are written schema.table, as in the catalog. The default
// schema is public.
func New(tables []string, where string, replace bool, now time.Time) (checkpoint.Request, error) {
	r := checkpoint.Request{Where: where, Replace: replace, At: now.UTC().Truncate(time.Microsecond)}
	var problems []error
	r.Tables, problems = qualify(tables)
	if len(tables) == 0 {
		problems = append(problems, errors.New("no table: name at least one with --table SCHEMA.TABLE"))
	}
	if where != "" && replace {
		problems = append(problems, errors.New("--replace with --where: replacing empties the whole table first, "+
			"so the rows outside of the condition would be lost; use only one of them"))
	}
	if len(problems) > 0 {
		return checkpoint.Request{}, &connector.UsageError{Err: errors.Join(problems...)}
	}
	r.ID = checkpoint.NewRequestID(now)
	return r, nil
}

// qualify returns the distinct tables as schema.table.
func qualify(tables []string) (names []string, problems []error) {
	for _, name := range tables {
		full := glob.Qualify(name)
		schema, table, _ := strings.Cut(full, ".")
		if schema == "" || table == "" {
			problems = append(problems, fmt.Errorf("--table %q: write schema.table, such as public.orders", name))
			continue
		}
		if !slices.Contains(names, full) {
			names = append(names, full)
		}
	}
	return names, problems
}

// Send checks the request, writes it to the checkpoint topic and returns the record's offset. The running
// connector, or the next one to start, reads it there.
func Send(ctx context.Context, spec connector.Spec, r checkpoint.Request) (offset int64, err error) {
	o, asked := target{Spec: spec}, r.Tables
	if r.Tables, err = o.findLeaves(ctx, r.Tables); err != nil {
		return 0, err
	}
	if err := o.checkCaptured(r.Tables); err != nil {
		return 0, err
	}
	db, err := o.checkDatabase(ctx, r)
	if err != nil {
		return 0, err
	}
	k, err := o.OpenKafka(ctx)
	if err != nil {
		return 0, err
	}
	defer k.Close()
	cp, err := o.peek(ctx, k)
	if err != nil {
		return 0, err
	}
	if err := sameSource(cp.Source, db, o.Checkpoint.Topic); err != nil {
		return 0, err
	}
	if err := o.Lineage().RefuseUndecided(cp, asked, "the request would be skipped"); err != nil {
		return 0, err
	}
	return write(ctx, k.Store, r)
}

// peek returns the connector's checkpoint. It refuses if there is none, or if it belongs to another connector.
func (o *target) peek(ctx context.Context, k *connector.Kafka) (checkpoint.Checkpoint, error) {
	cp, err := k.RequireCheckpoint(ctx, refuseNotStarted)
	if err != nil {
		return cp, err
	}
	if owner, self := replication.OwnerOf(cp), o.Publications.Owner; !owner.IsZero() &&
		owner.Connector != self.Connector && owner.Slot != self.Slot {
		return cp, replication.Claims{Self: self}.RefuseCheckpoint(o.Checkpoint.Topic, owner)
	}
	return cp, nil
}

func write(ctx context.Context, store *kafka.Store, r checkpoint.Request) (offset int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	if offset, err = store.Request(ctx, r); err != nil {
		return 0, fmt.Errorf("%w; the request may have been written anyway; check /status before you retry", err)
	}
	return offset, nil
}

// writeTimeout limits the write, which the client would retry forever.
const writeTimeout = time.Minute

// checkCaptured refuses tables that are not captured, and outbox tables, whose events would be duplicated.
func (o *target) checkCaptured(tables []string) error {
	var usage, refused []error
	for _, name := range tables {
		schema, table, _ := strings.Cut(name, ".")
		switch {
		case glob.Any(o.Publications.Outbox, name):
			refused = append(refused, advise.With(&checkpoint.Refusal{
				What: fmt.Sprintf("%s is an outbox table", name),
				Risk: "its rows are events, and consumers would get each of them a second time",
			}, "to send them to new topics, run: "+advise.RunReplayOutbox(name, "", false)))
		case o.leaves[name] == nil && !o.Publications.Match(schema, table):
			advice := ""
			if strings.Contains(name, `"`) {
				advice = "; names are written without SQL quotes, as in 'My Schema.Order Items'"
			}
			usage = append(usage, fmt.Errorf("--table %s: source.tables does not capture it, so it has no topic; "+
				"add it there, and walrelay run reads it automatically%s", name, advice))
		}
	}
	return joinProblems(usage, refused)
}

// joinProblems returns a usage error if there is a mistake in the flags. It includes the refusals.
func joinProblems(usage, refused []error) error {
	if len(usage) > 0 {
		return &connector.UsageError{Err: errors.Join(append(usage, refused...)...)}
	}
	return errors.Join(refused...)
}

func sameSource(s checkpoint.Source, db replication.Database, topic string) error {
	if s.Database == db.Name && (db.SystemID == "" || s.SystemID == db.SystemID) {
		return nil
	}
	return &checkpoint.Refusal{
		What: fmt.Sprintf("the checkpoint in %s belongs to database %s of cluster %s, but source.dsn leads to "+
			"database %s of cluster %s", topic, s.Database, s.SystemID, db.Name, db.SystemID),
		Risk:   "another database's rows would go to the topics",
		Remedy: "name the database that the connector reads in source.dsn and source.primary-dsn",
	}
}

func refuseNotStarted(what string) error {
	return &checkpoint.Refusal{
		What: what + ": the connector has not run yet",
		Risk: "the request would not be processed",
		Remedy: "start walrelay run, which reads every captured table automatically (snapshot.mode: initial); " +
			"ask for a snapshot when it has run once",
	}
}
