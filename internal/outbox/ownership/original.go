package ownership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/lookup"
	"github.com/walrelay/walrelay/snapshot"
)

// A copy of a database may lack the recorded routes, as after pg_dump --schema. Then only the topics show the original.

const (
	// searchTimeout limits the search for sent rows, whatever the size of tables and topics.
	searchTimeout = 15 * time.Second
	// searchedOutboxes is how many outboxes with rows are searched. A copy has those of all tenants.
	searchedOutboxes = 10
)

// VerifyOriginal refuses a first start if another connector has sent the rows of one of its outboxes to its topics. Any
// other error means that the search is incomplete.
func (s *Sender) VerifyOriginal(
	ctx context.Context, conn *replication.Conn, cl *kafka.Client, f replication.Facts,
) (err error) {
	if len(s.routes) == 0 || s.polls || !f.Checkpoint.IsZero() {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	found, searchErr := s.findSenders(limited, cl)
	for _, sent := range found { // also those from before a timeout
		if f.Database.WALEnd, err = replication.ReadWALEnd(ctx, conn); err != nil { // it must follow the search
			return err
		}
		if err := s.judgeSender(ctx, cl, f, sent); err != nil {
			return err
		}
	}
	if checkpoint.IsRefusal(searchErr) { // the survey decides about an entry that does not fit
		return nil
	}
	return searchErr
}

// formerSender is a producer that has sent the rows of an outbox.
type formerSender struct {
	matches
	outbox   string
	producer int64
	reached  checkpoint.LSN // its highest commit LSN, of any event
}

func (s *Sender) findSenders(ctx context.Context, cl *kafka.Client) (found []*formerSender, err error) {
	topics, err := kafka.ListAll(ctx, cl)
	isWritten := func(r route) bool {
		return slices.ContainsFunc(topics.Names(), func(topic string) bool { return glob.Match(r.Topics, topic) })
	}
	if err != nil || !slices.ContainsFunc(s.routes, isWritten) {
		return nil, err
	}
	conn, err := s.spec.Connect(ctx) // a timeout closes it
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(ctx) }() // nothing was written
	if err := postgres.Set(ctx, conn, postgres.Settings{"statement_timeout": "3s"}); err != nil {
		return nil, err
	}
	in := connector.RouterInput{Options: s.spec.Router, Lookup: lookup.New(ctx, conn)}
	in.Options.Encoding = router.Encoding{} // no schema may be registered
	finder := &undelivered.Finder{Conn: conn}
	if finder.Router, err = connector.NewStaticRouter(in); err != nil {
		return nil, err
	}
	return s.searchOutboxes(ctx, cl, finder)
}

// searchOutboxes returns the senders of the first outbox that has any. It continues after an error, and returns the first.
func (s *Sender) searchOutboxes(
	ctx context.Context, cl *kafka.Client, finder *undelivered.Finder,
) (found []*formerSender, first error) {
	tables, err := replication.Tables(ctx, finder.Conn)
	if err != nil {
		return nil, err
	}
	var outboxes []replication.Table
	var names []string
	for _, table := range tables {
		if _, isOutbox := routeOf(s.routes, table.String()); isOutbox {
			outboxes, names = append(outboxes, table), append(names, table.String())
		}
	}
	end, err := finder.Together(ctx, names) // the loop may visit all, if they are empty or not readable yet
	if err != nil {
		return nil, err
	}
	defer end()
	searched := 0
	for _, table := range outboxes {
		sample, err := s.sampleOutbox(ctx, finder, table)
		first = cmp.Or(first, err)
		if sample != nil && len(sample.events) > 0 {
			searched++
			found, err = sendersOf(ctx, cl, table.String(), sample)
			first = cmp.Or(first, err)
		}
		if len(found) > 0 || searched == searchedOutboxes || ctx.Err() != nil {
			break
		}
	}
	return found, cmp.Or(first, ctx.Err())
}

// sampleOutbox may return a sample together with an error.
func (s *Sender) sampleOutbox(ctx context.Context, f *undelivered.Finder, table replication.Table) (*rowSample, error) {
	if hasRows, err := outbox.MayHaveRows(ctx, f.Conn, table.OID); err != nil || !hasRows {
		return nil, err
	}
	name := table.String()
	rows, err := f.OpenRows(ctx, name)
	if err != nil || rows == nil {
		return nil, err
	}
	t, err := outbox.ReadTable(ctx, f.Conn, f.Router, rows.Relation, connector.AfterKeep)
	uses, usesErr := f.Router.OutboxUses(rows.Relation)
	if err := errors.Join(err, usesErr); err != nil {
		return nil, err
	}
	due := t.NotPublished()
	switch backlog := glob.Value(s.spec.Snapshot.Outbox, name); {
	case s.spec.Snapshot.Never, backlog == snapshot.BacklogNone:
		due = "false"
	case backlog == snapshot.BacklogAll:
		due = "true"
	}
	return readSample(ctx, rows, &t, uses, due)
}

// sendersOf returns the producers whose records in the sample's topics are those of its rows.
func sendersOf(ctx context.Context, cl *kafka.Client, table string, sample *rowSample) ([]*formerSender, error) {
	var all []*formerSender
	err := kafka.SampleDelivered(ctx, cl, sample.topics, sample.times, func(r *kgo.Record, commit checkpoint.LSN) {
		at := slices.IndexFunc(all, func(p *formerSender) bool { return p.producer == r.ProducerID })
		if at < 0 {
			at = len(all)
			all = append(all, &formerSender{matches{payloads: map[uint64]bool{}}, table, r.ProducerID, 0})
		}
		all[at].reached = max(all[at].reached, commit)
		sample.compare(r, &all[at].matches)
	})
	return slices.DeleteFunc(all, func(p *formerSender) bool { return !p.hasSent() }), err
}

// judgeSender refuses unless the sender has left this very database, or was this connector before a reset. Without the
// sender's checkpoint that is not known, and only an event that would repeat, or a position in another WAL, refuses.
func (s *Sender) judgeSender(ctx context.Context, cl *kafka.Client, f replication.Facts, sent *formerSender) error {
	var theirs checkpoint.Checkpoint
	err := kafka.NewStore(cl, s.spec.Checkpoint).EachOther(ctx, func(_ string, cp checkpoint.Checkpoint) {
		if cp.Replay == nil && slices.Contains(cp.Producers, sent.producer) {
			theirs = cp
		}
	})
	if !theirs.IsZero() {
		if streamsHere(theirs, f.Claims, f.Database) && !sent.due {
			return nil
		}
		return sent.refusal("connector " + replication.OwnerOf(theirs).Connector)
	}
	if !sent.due && sent.reached <= f.Database.WALEnd {
		return err
	}
	if isReset, err := kafka.MayHaveRun(ctx, cl, s.spec.Producer.TransactionalID); isReset || err != nil {
		return err
	}
	return sent.refusal("another connector")
}

func (p *formerSender) refusal(sender string) error {
	return problem.WithID("outbox-rows-sent-by-other", advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("this database may be a copy: %s has sent rows of outbox %s to topic %s, such as event %q",
			sender, p.outbox, p.example.topic, p.example.id),
		Risk: "the consumers of the original would get the copy's events, and some events twice",
	},
		separateCopy,
		"if the database has moved or has lost its slot, keep that connector's name, and use walrelay recover",
		"if that connector is retired, run walrelay reset with its file, and set snapshot: none in the outbox entry here",
		"for a new shard, or if the start is still refused, first delete the outbox rows that it has sent"))
}
