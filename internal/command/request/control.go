package request

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/snapshot"
)

// Effect is what a control request will do to one table, judging by the checkpoint.
type Effect struct {
	Table  string `json:"table"`
	Effect string `json:"effect"`
	Repair string `json:"repair,omitempty"` // a command, if the topic may not match the table afterwards
}

// NewControl builds a request to pause, resume or cancel the snapshots of tables, or all if there are none.
// An approval needs tables.
func NewControl(a checkpoint.Action, tables []string, now time.Time) (checkpoint.Request, error) {
	names, problems := qualify(tables)
	if len(tables) == 0 && a == checkpoint.ActionApprove {
		problems = append(problems, fmt.Errorf("--%s needs --table SCHEMA.TABLE; walrelay status lists the tables", a))
	}
	if len(problems) > 0 {
		return checkpoint.Request{}, &connector.UsageError{Err: errors.Join(problems...)}
	}
	return checkpoint.NewControl(a, names, now), nil
}

// Control is Send for a request of NewControl. It does not connect to the database, which may be overloaded.
func Control(
	ctx context.Context, spec connector.Spec, r checkpoint.Request,
) (offset int64, effects []Effect, err error) {
	k, err := spec.OpenKafka(ctx)
	if err != nil {
		return 0, nil, err
	}
	defer k.Close()
	o, store := target{Spec: spec}, k.Store
	cp, err := o.peek(ctx, k)
	if err != nil {
		return 0, nil, err
	}
	queued, _, err := store.Requests(ctx, cp.Requests)
	if err == nil {
		cp, _, err = store.Peek(ctx) // the connector may have accepted a request in between
	}
	if err != nil {
		return 0, nil, fmt.Errorf("read the checkpoint: %w", err)
	}
	if r.Action == checkpoint.ActionApprove {
		effects, err = predictApproval(r, cp.Members)
	} else {
		effects, err = predict(r, unfinished(cp, queued))
	}
	if err != nil {
		return 0, nil, err
	}
	offset, err = write(ctx, store, r)
	return offset, effects, err
}

// read is a snapshot that is requested or has begun.
type read struct {
	checkpoint.TableProgress
	outbox, partitioned bool
	scans               bool // it is a comparison or a sweep
	// waitsFor lists the other tables of a queued request that have an earlier read.
	waitsFor []string
}

// unfinished returns the next read of each table that has one, by name.
func unfinished(cp checkpoint.Checkpoint, queued []checkpoint.Request) map[string]read {
	reads := map[string]read{}
	for oid, p := range cp.Tables {
		if p.State != checkpoint.TableDone && !tablestate.ScansBeside(cp.Members[p.Table], p) {
			reads[p.Table] = read{p, cp.Members[p.Table].Outbox, cp.Trees[oid] != nil, false, nil}
		}
	}
	for _, r := range queued {
		waitsFor := slices.DeleteFunc(slices.Clone(r.Tables), func(name string) bool {
			_, busy := reads[name]
			return !busy
		})
		for _, name := range r.Tables {
			if _, busy := reads[name]; !busy && r.Action == "" {
				m := cp.Members[name]
				p := checkpoint.TableProgress{Request: &r, Whole: len(m.Key) == 0 || cp.Tables[m.OID].Whole}
				reads[name] = read{p, m.Outbox, cp.Trees[m.OID] != nil, false, waitsFor}
			}
		}
	}
	for name, m := range cp.Members {
		if _, busy := reads[name]; !busy && tablestate.Scans(m) {
			reads[name] = read{scans: true}
		}
	}
	return reads
}

// predict describes the effects of r. It refuses a request that has none, or none on a table that it names.
func predict(r checkpoint.Request, reads map[string]read) (effects []Effect, err error) {
	names := r.Tables
	if len(names) == 0 {
		names = slices.Sorted(maps.Keys(reads))
	}
	if len(names) == 0 {
		return nil, refuseIdle("no snapshot is running")
	}
	var refused []error
	for _, name := range names {
		t, found := reads[name]
		unnamed := slices.IndexFunc(t.waitsFor, func(other string) bool { return !slices.Contains(names, other) })
		switch {
		case !found:
			refused = append(refused, refuseIdle("no snapshot of "+name+" is running"))
		case t.outbox:
			refused = append(refused, &checkpoint.Refusal{
				What:   fmt.Sprintf("cannot %s the read of outbox table %s", r.Action, name),
				Risk:   "a pause would retain WAL without limit, and a cancel would lose events",
				Remedy: "let it finish; to give up its events, set snapshot: none in its outbox entry and restart",
			})
		case unnamed >= 0 && r.Action != checkpoint.ActionResume:
			refused = append(refused, refuseQueued(r.Action, name, t.waitsFor[unnamed]))
		}
		effects = append(effects, t.effect(r.Action, name))
	}
	if len(r.Tables) > 0 || len(refused) == len(names) {
		err = errors.Join(refused...)
	}
	return effects, err
}

// predictApproval is predict for an approval, which is about a topic that may be stale rather than a running read.
func predictApproval(r checkpoint.Request, members map[string]checkpoint.Member) (effects []Effect, err error) {
	var refused []error
	for _, name := range r.Tables {
		m := members[name]
		if !tablestate.NeedsApproval(m) {
			refused = append(refused, &checkpoint.Refusal{
				What: "no re-read of " + name + " waits for approval", Risk: "the request would have no effect",
				Remedy: "walrelay status lists those that do; to read the table anyway, leave out --approve",
			})
			continue
		}
		effect := "the table is read again"
		if stale.Undecided.IsPending(m) {
			effect += " and sent whole"
		}
		readWaits := stale.Undecided.IsPending(m) || stale.ReadWaits.IsPending(m)
		if stale.DeletesWait.IsPending(m) && !readWaits {
			effect += ", and the keys without a row are deleted"
		}
		effects = append(effects, Effect{Table: name, Effect: effect})
	}
	return effects, errors.Join(refused...)
}

func (t read) effect(a checkpoint.Action, name string) Effect {
	e := Effect{Table: name}
	switch {
	case t.scans && a == checkpoint.ActionResume:
		e.Effect = "the repair continues"
	case t.scans && a == checkpoint.ActionPause:
		e.Effect = "the comparison or sweep stops until --resume"
	case t.scans:
		e.Effect = "the comparison or sweep ends; the topic may stay stale, and walrelay status has the remedy"
	case t.outbox:
		e.Effect = "not affected: an outbox table is always read to the end"
	case a == checkpoint.ActionResume:
		e.Effect = "the read continues"
	case a == checkpoint.ActionPause && t.Whole:
		e.Effect = "the read stops; the table has no key, so its changes may wait too, and --resume starts over"
	case a == checkpoint.ActionPause:
		e.Effect = "the read stops; --resume continues after the last delivered row"
	case t.Optional(t.partitioned):
		e.Effect = "the remaining rows are not sent again; the topic keeps what it has"
	default:
		e.Effect = "the topic will LACK the rows that are not read yet"
		if t.Whole || t.Request != nil && t.Request.Replace {
			e.Effect = "the topic may LACK rows, or keep outdated ones; a truncate that was sent is not undone"
		}
		schema, table, _ := strings.Cut(name, ".")
		e.Repair = snapshot.RepairCommand(snapshot.Table{Schema: schema, Name: table})
	}
	return e
}

func refuseQueued(a checkpoint.Action, name, other string) error {
	return &checkpoint.Refusal{
		What: fmt.Sprintf("cannot %s the read of %s alone: it was requested together with %s, "+
			"and waits for an earlier read of that table", a, name, other),
		Risk:   "the request would have no effect",
		Remedy: fmt.Sprintf("name %s with --table too, or repeat the command once the read of %s has begun", other, name),
	}
}

func refuseIdle(what string) error {
	return &checkpoint.Refusal{
		What: what, Risk: "the request would have no effect", Remedy: "walrelay status lists the unfinished snapshots",
	}
}
