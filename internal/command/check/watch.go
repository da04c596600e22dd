package check

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/replication"
)

const (
	// watchTicks is the number of Watch.Tick between two runs of a part: a minute by default.
	watchTicks = 12
	// watchRest is how many times its own duration a part rests at least, so that thousands of tables cost 1% of a core.
	watchRest = 100
	// watchTimeout limits one run of a part.
	watchTimeout = 2 * time.Minute
)

// Watch repeats, beside a running connector, those checks whose risks the connector does not meet by itself. The status
// gets each finding whose id has a problem.Class. The connector never waits for a Watch.
type Watch struct {
	Options Options
	Tick    time.Duration // the pause before the first run
	Redact  func(string) string
	Logger  zerolog.Logger

	mu    sync.Mutex
	parts [3]watchedPart
}

// watchedPart is what one group of checks has found. It outlives a session.
type watchedPart struct {
	due     time.Time
	found   []problem.Problem // by the last run that has finished
	failure []problem.Problem // of the last run
}

// Problems returns the current risks. It is safe for concurrent use.
func (w *Watch) Problems() (list []problem.Problem) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range w.parts {
		list = slices.Concat(list, p.found, p.failure)
	}
	return list
}

// Run checks until ctx ends. client and inUse belong to the connector's session. Calls must not overlap.
func (w *Watch) Run(ctx context.Context, client *kafka.Client, inUse *kafka.Topics) {
	for connect.Sleep(ctx, w.Tick) == nil {
		r := &watchRound{o: w.Options, client: client, inUse: inUse}
		w.runIfDue(ctx, &w.parts[0], "the topics", r.checkTopics)
		if !w.Options.Polling { // the other risks are those of a slot
			w.runIfDue(ctx, &w.parts[1], "the server", r.checkServer)
			w.runIfDue(ctx, &w.parts[2], "a lost slot", r.checkLostSlots)
		}
		if r.conn != nil {
			_ = r.conn.Close(ctx) // nothing was written
		}
	}
}

// runIfDue keeps the findings of a part if it fails, so that an outage ends no ticket.
func (w *Watch) runIfDue(
	ctx context.Context, p *watchedPart, subject string, run func(context.Context) (Report, error),
) {
	began := time.Now()
	if began.Before(p.due) {
		return
	}
	limited, cancel := context.WithTimeout(ctx, watchTimeout)
	defer cancel()
	report, err := run(limited)
	if ctx.Err() != nil {
		return
	}
	report.Redact(w.Redact)
	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil {
		text := fmt.Sprintf("the risks of %s could not be checked: %v", subject, err)
		p.due, p.failure = time.Now().Add(watchTicks*w.Tick), problem.ID("risks-not-checked").Warnings(w.Redact(text))
		return
	}
	found := report.risks()
	problem.LogNew(w.Logger, p.found, slices.DeleteFunc(w.Options.Accept.Apply(found), problem.Problem.IsNote))
	*p = watchedPart{due: time.Now().Add(max(watchTicks*w.Tick, watchRest*time.Since(began))), found: found}
}

// risks returns the findings that have a class, as warnings for the status.
func (r Report) risks() (list []problem.Problem) {
	for _, f := range r {
		if f.ID.Class() == "" {
			continue
		}
		p := problem.Problem{ID: f.ID, Code: problem.Setup, Warning: true, Text: f.Message, Kind: f.kind}
		f.Remedy = cmp.Or(f.oneLine, f.Remedy)
		p.Remedy, p.Message.Steps = cmp.Or(f.Remedy, f.Fix), f.explain().Steps
		if f.subject != "" {
			p.Tables = []string{f.subject}
		}
		list = append(list, p)
	}
	return list
}

// watchRound runs the checks on what the connector uses now, instead of on the dry run of a start.
type watchRound struct {
	o      Options
	client *kafka.Client
	inUse  *kafka.Topics
	stored *checkpoint.Checkpoint // nil until it is read
	conn   *replication.Conn      // nil until it is needed
}

func (r *watchRound) connect(ctx context.Context) (_ *replication.Conn, err error) {
	if r.conn == nil || r.conn.IsClosed() {
		r.conn, err = r.o.Source(ctx)
	}
	return r.conn, err
}

func (r *watchRound) checkpoint(ctx context.Context) (checkpoint.Checkpoint, error) {
	if r.o.Polling {
		return checkpoint.Checkpoint{}, nil
	}
	if r.stored == nil {
		cp, _, err := kafka.NewStore(r.client, r.o.Checkpoint).Peek(ctx)
		if err != nil {
			return cp, fmt.Errorf("read the checkpoint: %w", err)
		}
		r.stored = &cp
	}
	return *r.stored, nil
}

func (r *watchRound) checkServer(ctx context.Context) (_ Report, err error) {
	d := &database{o: r.o}
	if d.conn, err = r.connect(ctx); err != nil {
		return nil, err
	}
	if d.facts.Database, err = replication.ReadDatabase(ctx, d.conn); err != nil {
		return nil, err
	}
	settings, err := d.readSettings(ctx)
	if err != nil {
		return nil, err
	}
	wal, err := replication.ReadWALRetention(ctx, d.conn)
	if err != nil {
		return nil, err
	}
	d.judgeRetention(wal)
	d.checkSettings(settings)
	err = errors.Join(d.checkFailoverSlots(ctx), d.checkPatroni(ctx), d.watchGuard(ctx))
	return d.found, err
}

func (r *watchRound) checkLostSlots(ctx context.Context) (Report, error) {
	cp, err := r.checkpoint(ctx)
	if err != nil {
		return nil, err
	}
	var oids []uint32
	for _, name := range slices.Sorted(maps.Keys(cp.Members)) {
		if m := cp.Members[name]; m.Outbox && checkpoint.IsCaptured(m) {
			oids = append(oids, m.OID)
		}
	}
	c := &outboxes{o: r.o, stored: cp, topics: kafka.NewTopics(r.client), onlyLostSlot: true}
	if len(oids) > 0 {
		if c.conn, err = r.connect(ctx); err == nil {
			err = c.check(ctx, oids)
		}
	}
	return append(c.found, checkMessages(r.o)...), err
}

func (r *watchRound) checkTopics(ctx context.Context) (Report, error) {
	cp, err := r.checkpoint(ctx)
	if err != nil {
		return nil, err
	}
	brokers, err := kadm.NewClient(r.client).BrokerMetadata(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the brokers: %w", err)
	}
	k := &cluster{o: r.o, client: r.client, brokers: brokers.Brokers.NodeIDs()}
	names := slices.AppendSeq(r.inUse.Names(), maps.Keys(cp.Partitions))
	if !r.o.Polling {
		names = append(names, r.o.Checkpoint.Topic)
	}
	described, err := r.describe(ctx, slices.Compact(slices.Sorted(slices.Values(names))))
	if err != nil {
		return nil, err
	}
	if len(described) == 0 && len(names) > 0 {
		return nil, errors.New("the brokers do not show their settings")
	}
	k.checkDurability(described, cp)
	return k.found, nil
}

// describe returns what checkDurability needs about the topics that the brokers show.
func (r *watchRound) describe(ctx context.Context, names []string) (map[string]topic, error) {
	existing, err := r.inUse.Sight(ctx, names)
	if err != nil {
		return nil, err
	}
	settings, err := kafka.ReadSettings(ctx, r.client, names,
		cleanupPolicy, "retention.ms", "retention.bytes", "min.insync.replicas", kafka.UncleanElections)
	described := make(map[string]topic, len(settings))
	for _, t := range existing {
		if config := settings[t.Name]; config != nil {
			described[t.Name] = topic{replicas: t.Replicas, config: config}
		}
	}
	return described, err
}

// checkDurability judges the replicas of topics, and the retention of those that have the rows of a table with a key.
func (k *cluster) checkDurability(topics map[string]topic, cp checkpoint.Checkpoint) {
	keyed := map[string]bool{}
	for _, m := range cp.Members {
		if len(m.Key)+len(m.Implied) > 0 && checkpoint.IsCaptured(m) {
			keyed[m.Topic.Name] = true
		}
	}
	alike, expiring := map[string][]string{}, map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(topics)) {
		t := topics[name]
		settings := fmt.Sprintln(t.replicas, t.config["min.insync.replicas"], t.config[kafka.UncleanElections])
		alike[settings] = append(alike[settings], name)
		if limit := t.retention(); limit != "" && keyed[name] {
			expiring[limit] = append(expiring[limit], name)
		}
	}
	for _, description := range slices.Sorted(maps.Keys(alike)) {
		k.checkReplicas(alike[description], topics[alike[description][0]])
	}
	k.reportRetention(expiring)
}
