package ownership

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/outbox"
)

// rivalInterval is how often a running connector looks for rivals.
const rivalInterval = 15 * time.Second

// otherSender is the id of the risk that a rival is.
const otherSender problem.ID = "outbox-has-other-sender"

// Sender is a connector as the sender of its outboxes. Except for Hold, it belongs to one goroutine at a time.
type Sender struct {
	spec   connector.Spec
	polls  bool
	routes []route

	// These stand in for the routes of connectors that have recorded none. They are read once.
	checkpoints map[string]checkpoint.Checkpoint // by connector
	topics      []string                         // all that exist

	problems []problem.Problem
	lookedAt time.Time
	// Running may be replaced before Begin, by one that outlasts the session.
	Running *Running
}

// NewSender reads what Kafka shows about the other senders. It asks nothing for a connector without outboxes.
func NewSender(
	ctx context.Context, spec connector.Spec, conn *replication.Conn, cl *kafka.Client, polls bool,
) (*Sender, error) {
	s := &Sender{spec: spec, polls: polls, checkpoints: map[string]checkpoint.Checkpoint{}, Running: &Running{}}
	if len(spec.Router.Outbox) == 0 {
		return s, nil
	}
	brokers, err := kadm.NewClient(cl).BrokerMetadata(ctx)
	if err != nil {
		return nil, connector.OnKafka(fmt.Errorf("read the id of the Kafka cluster: %w", err))
	}
	s.routes = routesOf(spec.Router, brokers.Cluster)
	var all map[string]Neighbour
	var claims replication.Claims
	var db replication.Database
	err = postgres.Together(ctx, conn, func() (err error) {
		all, claims, err = Neighbours(ctx, conn)
		return err
	}, func() (err error) {
		db, err = replication.ReadDatabase(ctx, conn)
		return err
	})
	if err != nil {
		return nil, err
	}
	all[spec.Router.Name] = Neighbour{slot: spec.Slot}
	for _, n := range all {
		if n.routes != nil || len(n.outboxes) == 0 {
			delete(claims.Slots, n.slot)
			delete(claims.Slots, replication.AnchorName(n.slot))
		}
	}
	maps.DeleteFunc(claims.Slots, func(_ string, slot replication.Slot) bool { return slot.Database != db.Name })
	if len(claims.Slots) == 0 { // a fleet has hundreds of checkpoints
		return s, nil
	}
	for _, cp := range Others(ctx, kafka.NewStore(cl, spec.Checkpoint), claims, db) {
		s.checkpoints[replication.OwnerOf(cp).Connector] = cp
	}
	listed, err := kafka.ListAll(ctx, cl)
	s.topics = listed.Names()
	return s, connector.OnKafka(err)
}

// Begin announces the routes for as long as conn lasts, and then returns the refusal of Verify. Of two connectors that
// begin together, at least one sees the other. A pooler would pass the locks on to its other clients.
func (s *Sender) Begin(ctx context.Context, conn *replication.Conn, stored checkpoint.Checkpoint) error {
	// A start that is refused must not raise a problem in the running connector.
	if err := s.Verify(ctx, conn, stored); err != nil || postgres.Pooled(conn) {
		return err
	}
	var steps []func() error
	for _, r := range s.routes {
		steps = append(steps, func() error {
			keys := r.lock(s.polls)
			locked := postgres.QueryRow(ctx, conn, "SELECT pg_catalog.pg_try_advisory_lock_shared($1, $2)", keys[0], keys[1])
			if err := locked.Scan(nil); err != nil {
				return fmt.Errorf("announce outbox %s: %w", r.Outbox, err)
			}
			return nil
		})
	}
	return postgres.Together(ctx, conn, append(steps, func() error { return s.Verify(ctx, conn, stored) })...)
}

// Verify refuses to begin an outbox that another connector sends to the same topics. An outbox that has begun according
// to stored continues, because otherwise both connectors of a pair would stop.
func (s *Sender) Verify(ctx context.Context, conn *replication.Conn, stored checkpoint.Checkpoint) error {
	rivals, err := s.rivals(ctx, conn)
	if err != nil {
		return err
	}
	for _, r := range rivals {
		if r.evidence != onlySetUp && !r.hasBegun(stored) {
			return r.refusal()
		}
	}
	return s.verifyTakeover(ctx, conn, stored)
}

// Problems returns one for each outbox entry that has a second sender. It repeats its answer for rivalInterval.
func (s *Sender) Problems(ctx context.Context, conn *replication.Conn) ([]problem.Problem, error) {
	if time.Since(s.lookedAt) < rivalInterval {
		return s.problems, nil
	}
	rivals, err := s.rivals(ctx, conn)
	if err != nil {
		return nil, err
	}
	s.problems, s.lookedAt = nil, time.Now()
	for _, r := range rivals {
		p := problem.Problem{
			ID: otherSender, Code: problem.SecondSender, Warning: r.evidence != certain, Text: r.refusal().What,
			Advice: problem.Advice{Remedy: r.refusal().Remedy}, Message: advise.Message(r.refusal()),
		}
		if s.spec.Accept.Names(otherSender, r.Outbox) {
			p.Warning, p.Tables = true, []string{r.Outbox}
		}
		s.problems = append(s.problems, p)
	}
	return s.problems, nil
}

// Hold returns why the events of an entry must wait, or nil. They do while another connector runs that sends them too,
// as Begin or Problems has last found. Any goroutine may call it.
func (s *Sender) Hold(entry *outbox.Options) *extras.Hold {
	running := s.Running.list.Load()
	if running == nil {
		return nil
	}
	own, _ := routeOf(s.routes, outboxOf(entry))
	for _, r := range *running {
		if r.route == own && !s.spec.Accept.Names(otherSender, r.Outbox) {
			return &extras.Hold{
				Why: r.refusal().What + ", so " + r.refusal().Risk,
				Remedy: "stop one of the two, and remove the outbox entry from its file; to send each event twice, list " +
					string(otherSender) + " under accept in both files, and reload",
			}
		}
	}
	return nil
}

// rivals also updates what Hold knows.
func (s *Sender) rivals(ctx context.Context, conn *replication.Conn) (list []rival, err error) {
	if len(s.routes) == 0 {
		return nil, nil
	}
	all, claims, err := Neighbours(ctx, conn)
	if err != nil {
		return nil, err
	}
	for name, cp := range s.checkpoints {
		if n := all[name]; n.slot == "" { // it has an existing publication
			n.slot, n.outboxes = replication.OwnerOf(cp).Slot, outboxesOf(cp)
			_, n.hasSlot = claims.Slots[n.slot]
			all[name] = n
		}
	}
	var running []rival
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if name == s.spec.Router.Name || all[name].slot == s.spec.Slot { // a renamed connector keeps its slot
			continue
		}
		for _, own := range s.routes {
			e := s.judge(own, all[name], s.checkpoints[name])
			if e == slotElsewhere && slices.Contains(all[s.spec.Router.Name].routes, own) {
				e = onlySetUp // this connector had taken over before the database moved
			}
			if e != none {
				list = append(list, rival{own, name, e, all[name].publications})
			}
			streams := e == certain && claims.Slots[all[name].slot].Active // its route may differ, so its lock too
			if streams || s.isAnnounced(own, all[name]) {
				running = append(running, list[len(list)-1])
			}
		}
	}
	s.Running.update(running, time.Now())
	return list, nil
}

// isAnnounced reports whether a session of n has the lock of a route. Two connectors that poll share the rows, as two
// instances do.
func (s *Sender) isAnnounced(own route, n Neighbour) bool {
	return slices.Contains(n.locks, own.lock(false)) || slices.Contains(n.locks, own.lock(!s.polls))
}

// judge decides whether n doubles the events of a route. cp is n's checkpoint, or zero.
func (s *Sender) judge(own route, n Neighbour, cp checkpoint.Checkpoint) evidence {
	if s.isAnnounced(own, n) {
		return certain
	}
	found := none
	for _, entry := range n.outboxes {
		if r, _ := routeOf(s.routes, entry); r != own {
			continue
		}
		if n.routes == nil {
			found = cmp.Or(found, s.judgeUnrecorded(own, entry, cp))
		} else if theirs, ok := routeOf(n.routes, entry); ok && own.doubles(theirs) {
			found = certain
		}
	}
	switch {
	case found == none, n.hasSlot:
		return found
	case n.routes != nil:
		return slotElsewhere
	}
	return onlySetUp
}

// judgeUnrecorded is for a connector without recorded routes, such as one of release 0.8.0. If its checkpoint does not
// show its topics, they may be the default ones, or any that exist.
func (s *Sender) judgeUnrecorded(own route, entry string, cp checkpoint.Checkpoint) evidence {
	isOwn := func(topic string) bool { return glob.Match(own.Topics, topic) }
	switch written := eventTopicsOf(cp); {
	case len(cp.Members) > 0 && !cp.Members[entry].Outbox:
		return none
	case len(written) > 0 && !slices.ContainsFunc(written, isOwn):
		return none
	case own.Where == 0 && slices.ContainsFunc(written, own.includes):
		return certain
	case own.Topics == defaultTopics, slices.ContainsFunc(s.topics, isOwn):
		return topicsUnknown
	}
	return none
}
