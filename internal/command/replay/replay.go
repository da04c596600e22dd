package replay

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/pastwal"
	"github.com/walrelay/walrelay/internal/connector/syncrep"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/lineage"
	"github.com/walrelay/walrelay/router/lookup"
	"github.com/walrelay/walrelay/router/registry"
)

// Options configures a replay.
type Options struct {
	// Spec is the connector's. Its Router and Topics have the replay's topics, and its Producer has the replay's
	// transactional id and checkpoint topic.
	connector.Spec
	Own kafka.StoreOptions // the replay's checkpoint topic
	// OwnID is the id in the names of that topic and of the transactional id: ID, or InPlaceID.
	OwnID string
	// LivePrefix and Prefix are the values of {prefix} for the connector and for the replay.
	LivePrefix, Prefix string
	InPlace            bool   // write to the live topics; only for the events of an outbox, never for Run
	KafkaUser          string // for the commands that grant ACLs; empty if unknown

	ID     string
	Resume bool
	Tables []string // schema.table; empty: everything
	Range  Range
	DryRun bool

	// Progress, if not nil, is called periodically.
	Progress func(Progress)
	Logger   zerolog.Logger
}

// Range selects the source transactions whose commit record ends after From and at or before To.
//
// If an LSN is 0, its time applies. The range then starts at the first transaction, in commit order, that committed
// at or after FromTime. It ends with the last one at or before ToTime. The default end is the end of the WAL when
// the replay starts.
type Range struct {
	From, To         checkpoint.LSN
	FromTime, ToTime time.Time
}

// Progress is how far a replay is.
type Progress struct {
	At, From, To checkpoint.LSN
	Records      int64
}

// Part returns the completed fraction of the range, from 0 to 1.
func (p Progress) Part() float64 {
	if p.To <= p.From {
		return 1
	}
	return min(1, float64(max(p.At, p.From)-p.From)/float64(p.To-p.From))
}

// session is the state of one Run.
type session struct {
	// The Reader's Source is the temporary slot of hold, which nobody else can move.
	pastwal.Reader
	o         Options
	catalog   *kafka.Topics
	principal kafka.Principal
	hold      *replication.Stream
	base      context.Context

	from, to checkpoint.LSN
	stored   bool // the replay has a checkpoint to resume from
	router   *router.Router
	inserts  *outbox.Inserts
	producer *kafka.Producer
	stream   *replication.Stream
	standbys *syncrep.Gate // set with stream
	catchUp  *pastwal.CatchUp
	tables   tableFilter
	report   Report
	counts   counts
}

// Run replays a range and reports what was delivered, or with DryRun what would be. It returns a usage error for an
// invalid range and a *checkpoint.Refusal if the replay is impossible or unsafe.
func Run(ctx context.Context, o Options) (Report, error) {
	s := &session{o: o, base: context.WithoutCancel(ctx)}
	s.Spec, s.Chosen = &s.o.Spec, o.Tables
	s.catchUp = pastwal.NewCatchUp(o.CatchUpReaders, o.Logger)
	defer s.close()
	report, err := s.run(ctx)
	if err != nil && s.stored && !checkpoint.IsRefusal(err) {
		err = fmt.Errorf("%w; delivered records are kept; run the same command with --resume %s to continue", err, o.ID)
	}
	return report, err
}

func (s *session) run(ctx context.Context) (Report, error) {
	o := &s.o
	k, err := o.OpenKafka(ctx)
	if err != nil {
		return Report{}, err
	}
	defer k.Close()
	s.catalog, s.principal = k.Topics, o.principal(k.Client)
	found := false
	if s.Live, found, err = k.Store.Peek(ctx); err != nil {
		return Report{}, err
	}
	if !found {
		return Report{}, &checkpoint.Refusal{
			What:   fmt.Sprintf("there is no checkpoint in topic %s: the connector has never run", o.Checkpoint.Topic),
			Risk:   "there is nothing to replay",
			Remedy: "start the connector with walrelay run -c FILE",
		}
	}
	if err := s.checkOwnRights(ctx); err != nil {
		return Report{}, err
	}
	own := kafka.NewStore(k.Client, o.Own)
	var begun checkpoint.Checkpoint
	if o.Resume {
		if begun, err = s.loadPrevious(ctx, own); err != nil {
			return Report{}, err
		}
		s.stored = !o.DryRun
	}
	if err := s.inspect(ctx); err != nil {
		return Report{}, err
	}
	cp, err := s.begin(ctx, begun)
	if err != nil {
		return Report{}, err
	}
	if err := s.selectTables(ctx); err != nil {
		return Report{}, err
	}
	currentRows, err := s.checkRepairs()
	if err != nil {
		return Report{}, err
	}
	s.report = Report{
		ID: o.ID, From: s.from.String(), To: s.to.String(), DryRun: o.DryRun, Prefix: o.Prefix, CurrentRows: currentRows,
	}
	if o.DryRun {
		err = own.CheckTopic(ctx)
	} else {
		cp, err = s.fence(ctx, own, cp)
	}
	if err != nil {
		return Report{}, err
	}
	if err := s.deliver(ctx, cp); err != nil {
		return Report{}, err
	}
	s.report.Topics, s.report.LastPosition = s.counts.list(), s.counts.lastPosition()
	for _, t := range s.report.Topics {
		s.report.Records += t.Records
	}
	for _, t := range s.tables.unseen() {
		s.o.Logger.Warn().Str("table", t).Msg(logmsg.ReplayTableUnchanged)
	}
	return s.report, nil
}

// deliver sends the range from the position of cp on. A backlog that was read only in part needs a new stream.
func (s *session) deliver(ctx context.Context, cp checkpoint.Checkpoint) error {
	for {
		s.o.Router.LastVersion = cp.RecordVersion // the replay's own
		if err := s.prepare(ctx, cp.Position.LSN); err != nil {
			return err
		}
		l := newLoop(s, cp)
		if err := l.run(ctx, l.stream); err != nil || !l.interrupted {
			return err
		}
		cfg, err := s.Config()
		if err != nil {
			return err
		}
		source := replication.ReplaySlot(s.o.Slot, pastwal.SlotUnique())
		hold, oldest, err := replication.OpenHold(ctx, cfg, s.Source, source)
		if err != nil {
			return err
		}
		s.hold.Abort()
		s.Source, s.hold, s.Oldest, cp.Position = source, hold, oldest, l.pos
		cp.RecordVersion = l.base.RecordVersion
	}
}

func (s *session) close() {
	ctx, cancel := context.WithTimeout(s.base, 5*time.Second)
	defer cancel()
	if s.hold != nil {
		if err := s.hold.Close(ctx); err != nil { // this also drops the temporary slot
			s.o.Logger.Debug().Err(err).Msg("replication stream closed")
		}
	}
	if s.producer != nil {
		s.producer.Close()
	}
	if s.Conn != nil {
		_ = s.Conn.Close(ctx) // only the catalog was read
	}
}

// inspect verifies that the server has the WAL that the connector delivered. It then copies the anchor slot to
// retain that WAL.
func (s *session) inspect(ctx context.Context) error {
	if err := s.Connect(ctx); err != nil {
		return err
	}
	if err := replication.CheckSource(s.Live.Source, s.DB); err != nil {
		return err
	}
	if err := s.checkTimeline(ctx); err != nil {
		return err
	}
	name := replication.AnchorName(s.o.Slot)
	anchor, found, err := replication.ReadSlot(ctx, s.Conn, name)
	if err != nil {
		return err
	}
	if !found || anchor.Invalidation != "" {
		return advise.With(&checkpoint.Refusal{
			What: fmt.Sprintf("the anchor slot %s does not exist or is lost, so no WAL is retained for replay", name),
		}, append(s.WithoutWAL(), "for later replays, run the connector with replay.retain-wal and replay.retain-time "+
			"above 0, which creates the anchor slot")...)
	}
	cfg, err := s.Config()
	if err != nil {
		return err
	}
	s.Source = replication.ReplaySlot(s.o.Slot, pastwal.SlotUnique())
	if s.hold, s.Oldest, err = replication.OpenHold(ctx, cfg, name, s.Source); err != nil {
		return err
	}
	return s.Lookup.ReadKeys(ctx)
}

// checkTimeline refuses a checkpoint that is not in the server's history, because their LSNs are not comparable.
func (s *session) checkTimeline(ctx context.Context) error {
	cfg, err := s.Config()
	if err != nil {
		return err
	}
	history, err := replication.ReadHistory(ctx, cfg, s.Live.Source, s.DB.Timeline)
	if err != nil {
		return err
	}
	return replication.CheckTimeline(s.Live.Source, s.Live.Position.LSN, s.DB.Timeline, history)
}

// checkPrefix refuses the live topic prefix. ensureTopic checks the individual topics.
func (s *session) checkPrefix() error {
	if !s.o.InPlace && s.o.Prefix == s.o.LivePrefix {
		return refuseLive("prefix " + s.o.Prefix)
	}
	return nil
}

func refuseLive(what string) error {
	return &checkpoint.Refusal{
		What:   what + " is used by the live connector, so old records would follow newer ones in live topics",
		Risk:   "consumers that take the last record of a key would go back to an old state",
		Remedy: "choose another --topic-prefix",
	}
}

// fence initialises the replay's transactional id. A new replay then stores its arguments in a first checkpoint. A
// resumed replay loads its position.
func (s *session) fence(
	ctx context.Context, store *kafka.Store, cp checkpoint.Checkpoint,
) (checkpoint.Checkpoint, error) {
	if err := store.EnsureTopic(ctx); err != nil {
		return cp, err
	}
	var err error
	if s.producer, err = kafka.NewProducer(s.o.Producer, s.catalog, kafka.NewMetrics(nil)); err != nil {
		return cp, err
	}
	if err := s.producer.Fence(ctx); err != nil {
		return cp, err
	}
	found := false
	if s.o.Resume {
		// Invariant 3 (fence, then read): the previous process may have committed in the meantime.
		if cp, found, err = store.Load(ctx); err != nil {
			return cp, err
		}
		if !found {
			return cp, s.refuseUnknown()
		}
		if err := s.checkRetained(cp); err != nil {
			return cp, err
		}
	}
	cp.Source = s.DB.Source()
	s.catalog.SetKeyPartitions(s.Live.KeyCounts()) // for the live topics of outbox replay --in-place
	s.producer.Resume(cp)
	if s.o.Resume {
		return cp, nil
	}
	first := router.NewBatch(s.o.Limits)
	first.Advance(cp.Position, false)
	if err := s.producer.Deliver(ctx, first, &cp); err != nil {
		return cp, fmt.Errorf("write the replay's first checkpoint: %w", err)
	}
	s.stored = true
	return cp, nil
}

// prepare starts the stream and creates the router.
func (s *session) prepare(ctx context.Context, at checkpoint.LSN) (err error) {
	o := s.StreamOptions(at)
	o.Slot = s.Source
	o.Backlog = s.catchUp.Backlog(pastwal.Source{
		Stream: s.hold, Config: s.o.WalsenderConfig, Server: s.Conn,
		Slot: o.Slot, Publications: o.Publications, Until: s.to,
	})
	if err := s.hold.Start(ctx, o); err != nil {
		return err
	}
	s.stream = s.hold
	s.standbys = syncrep.NewGate(syncrep.Database{Conn: s.Conn, AppName: s.o.AppName}, time.Second)
	ro := s.o.Router
	ro.Database, ro.Replay, ro.Encoding.DryRun = s.DB.Name, s.o.ID, s.o.DryRun
	bindings := s.Live.Bindings.Clone()
	bindings.Topics = nil // these are live topics
	if _, err := lookup.Bind(ctx, s.Conn, &ro, bindings, 0); err != nil {
		return err
	}
	in := connector.RouterInput{Options: ro, Topics: s.catalog, Lookup: s.Lookup, Checkpoint: s.Live}
	in.Lineage = lineage.New(s.o.Lineage(), s.Live)
	r, err := connector.NewRouter(ctx, in, &connector.RouterStream{Source: s.stream, Logger: s.o.Logger})
	if err != nil {
		return err
	}
	s.router = r.Router
	s.inserts = &outbox.Inserts{
		Skip: ro.SkipsMarked, Router: s.router, Conn: s.Conn, Lookup: s.Lookup, Members: s.Live.Members,
		WALEnd: s.DB.WALEnd, Logger: s.o.Logger, Preview: s.stream.Previewer(),
	}
	s.router.OnTruncate = func(c *replication.Change, sent bool) {
		if !sent {
			s.o.Logger.Warn().Str("table", c.Relation.Schema+"."+c.Relation.Name).Msg(logmsg.TruncateNotSent)
		}
	}
	return nil
}

// ensureTopic looks up a target topic, or creates it with as many partitions as the corresponding live topic.
func (s *session) ensureTopic(ctx context.Context, name string, c *replication.Change) error {
	if _, live := s.Live.Partitions[name]; live && !s.o.InPlace {
		return refuseLive("topic " + name)
	}
	spec, ofTable := s.o.Topics, false
	switch entry := connector.OutboxOf(s.router, s.o.Router, c); {
	case name == s.o.Router.DeadLetterTopic, name == s.o.Router.MessageTopic:
		spec = spec.Uncompacted()
	case entry != nil:
		spec = spec.ForEvents(entry)
	default:
		ofTable = true
	}
	var live string
	if !s.o.InPlace {
		twins := []string{
			strings.Replace(name, s.o.Prefix, s.o.LivePrefix, 1), strings.TrimPrefix(name, s.o.Prefix+"."),
		}
		for _, twin := range twins {
			if n := s.Live.Partitions[twin]; n > 0 {
				spec.Partitions, live = n, twin
				break
			}
		}
	}
	if err := router.ValidTopicName(name); err != nil {
		return err
	}
	if err := s.checkTopic(ctx, name, spec); err != nil {
		return err
	}
	known := s.catalog.Ensure
	if s.o.DryRun {
		known = s.catalog.Preview
	}
	if err := known(ctx, []string{name}, spec); err != nil {
		return err
	}
	if s.o.InPlace && s.catalog.Lookup(name).Compacted {
		return compactedRefusal(name)
	}
	if live != "" && ofTable {
		s.copyKeyRules(ctx, live, s.catalog.Lookup(name))
	}
	return nil
}

// copyKeyRules gives a table's records without a key, such as truncates, the keys that they have in its live topic.
func (s *session) copyKeyRules(ctx context.Context, live string, target *router.Topic) {
	e := s.o.Router.Encoding
	forConnect := e.Connect || e.ConnectAuto
	unreadable := forConnect && e.Key.Registered()
	if unreadable || !s.o.Router.WholeRows { // the router would leave such records out, or refuse them
		return
	}
	compacted, err := s.catalog.IsCompacted(ctx, live)
	if err != nil { // a replay must work without the live topic
		s.o.Logger.Warn().Err(err).Msg("cannot inspect the live topic, so replayed truncates may lack its key")
	}
	target.Compacted = target.Compacted || compacted
}

// route appends the records of a change; topics that are not known yet are looked up or
// created first.
func (s *session) route(ctx context.Context, c *replication.Change, b *router.Batch) error {
	if !s.tables.wants(c.Relation) {
		return nil
	}
	if fate, err := s.inserts.Decide(ctx, c); fate != outbox.Sent || err != nil {
		return err
	}
	if err := s.router.FillToast(c); err != nil {
		return err
	}
	for {
		before := b.Records()
		err := registry.Wait(ctx, s.logRegistryOutage, func() error { return s.router.Route(c, b) })
		if err == nil {
			s.counts.add(b, before, c)
			return nil
		}
		var missing *router.MissingTopicError
		if !errors.As(err, &missing) {
			return err
		}
		if err := s.ensureTopic(ctx, missing.Topic, c); err != nil {
			var name *router.TopicNameError // in a replay, only an invalid name is the row's fault
			if errors.As(err, &name) && s.router.RejectTopic(c, missing.Topic, err) {
				continue // it becomes a dead letter
			}
			return err
		}
	}
}

func (s *session) logRegistryOutage(err error) {
	s.o.Logger.Warn().Err(err).Msg("waiting for the schema registry")
}
