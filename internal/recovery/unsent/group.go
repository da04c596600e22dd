package unsent

import (
	"cmp"
	"context"
	"errors"
	"math"
	"os"
	"slices"
	"time"

	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/outbox"
	absence "github.com/walrelay/walrelay/internal/outbox/absent"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/snapshot"
)

// spillMemory is how much stays in memory of the records, and of the rows at each of their three stages.
const spillMemory = 16 << 20

// Group has the Searches of all outboxes. It reads each topic once, and its memory does not grow with their number. It
// must be closed.
type Group struct {
	o          Options
	logs       *logs
	asked      []uint32         // see checkAccess
	refused    map[uint32]error // of asked
	searches   []*Search
	hasOnlyOne bool // all events of the connector come from one outbox
	read       []*fold.Spill
	joined     []*fold.Spill
	open       []*fold.Spill
}

// NewGroup returns a Group that can take a number of outboxes.
func NewGroup(o Options, outboxes int) *Group {
	spills := func() []*fold.Spill { return fold.NewSpills(os.TempDir(), spillMemory, outboxes) }
	return &Group{
		o: o, logs: newLogs(o), hasOnlyOne: absence.HasOneOutbox(o.Checkpoint, o.Router),
		read: spills(), joined: spills(), open: spills(),
	}
}

// Close releases the temporary files.
func (g *Group) Close() error {
	err := g.logs.spill.Close()
	for _, spill := range slices.Concat(g.read, g.joined, g.open) {
		err = errors.Join(err, spill.Close())
	}
	return err
}

// Add reads an outbox and its topics, best during Finder.Together for all of them. It returns nil if the table is gone,
// or has no entry any more. An error leaves the other outboxes unaffected. The Search has its results after Judge.
func (g *Group) Add(ctx context.Context, name string) (_ *Search, err error) {
	o, i := g.o, len(g.searches)
	s := &Search{Name: name, o: o, logs: g.logs, isAlone: g.hasOnlyOne, read: g.read[i], joined: g.joined[i], open: g.open[i]}
	s.lowest, s.highest, s.landmarks.oldest = math.MaxInt64, none, map[int]landmark{}
	s.records = records{index: map[string]int{}, numbers: map[int]bool{}, highestID: none, reusedID: math.MaxInt64}
	if s.rows, err = o.Finder.OpenRows(ctx, name); s.rows == nil || err != nil {
		return nil, err
	}
	if err := g.checkAccess(ctx, s.rows.Relation.OID); err != nil {
		return nil, err
	}
	if err := s.describe(ctx); err != nil {
		return nil, err
	}
	// With after: delete, no row leads to the topics that show lost commits, and the ids that can repeat.
	mayLackCommits := o.Foreign || o.Fork != 0 || o.MayBeRestored
	if mayLackCommits && s.isAlone {
		for topic := range o.State.Topics {
			s.records.topicIndex(topic)
		}
	}
	if err := s.scan(ctx, "true"); err != nil {
		return nil, errors.Join(err, s.read.Close()) // the next outbox gets it empty
	}
	g.searches = append(g.searches, s)
	return s, nil
}

// checkAccess refuses a table that may not be read. It asks about all tables that are read together.
func (g *Group) checkAccess(ctx context.Context, table uint32) (err error) {
	conn := g.o.Finder.Conn
	if !slices.Contains(g.asked, table) {
		g.asked = append(postgres.TablesReadTogether(conn), table)
		if g.refused, err = snapshot.Access(ctx, conn, g.asked); err != nil {
			return err
		}
	}
	return g.refused[table]
}

// OIDs returns those of the outboxes.
func (g *Group) OIDs() (oids []uint32) {
	for _, s := range g.searches {
		oids = append(oids, s.Table.OID)
	}
	return oids
}

// Judge decides about the rows of all outboxes. Call it once, after the last Add.
func (g *Group) Judge(ctx context.Context) error {
	if err := g.judgeScans(ctx); err != nil {
		return err
	}
	return g.countHoles()
}

// AddNewRows judges the rows that were committed since Add. Call it once the new slot exists.
func (g *Group) AddNewRows(ctx context.Context) error {
	if len(g.searches) == 0 {
		return nil
	}
	// A commit that waits for a synchronous standby can precede the slot, and not be visible yet.
	if _, err := outbox.AwaitWriters(ctx, g.o.Finder.Conn, g.OIDs(), time.Now().Add(clockMargin)); err != nil {
		return err
	}
	for _, s := range g.searches {
		if err := s.scanNewRows(ctx); err != nil {
			return err
		}
	}
	return g.judgeScans(ctx)
}

func (g *Group) judgeScans(ctx context.Context) error {
	if len(g.searches) == 0 { // there may be no Finder
		return nil
	}
	var index recordIndex
	for part := range fold.Fan {
		if err := cmp.Or(g.join(&index, part), ctx.Err()); err != nil {
			return err
		}
	}
	// The catalog must be read after the rows, to show a rewrite in between. Its queries contain the horizon, so they can
	// serve several outboxes only if that is the last poll's, or if there is none.
	var together, alone []*Search
	for _, s := range g.searches {
		if s.history.exactHorizon || s.o.reusesXIDs() {
			together = append(together, s)
		} else {
			alone = append(alone, s)
		}
	}
	scope := postgres.ReadTogether(g.o.Finder.Conn, g.OIDs())
	err := judgeEach(ctx, together)
	scope.End()
	if err != nil {
		return err
	}
	return judgeEach(ctx, alone)
}

func judgeEach(ctx context.Context, searches []*Search) error {
	for _, s := range searches {
		if err := cmp.Or(s.read.Close(), s.judge(ctx)); err != nil {
			return err
		}
	}
	return nil
}

// join gives the rows in one part of their Spills what the topics have under their ids.
func (g *Group) join(index *recordIndex, part int) error {
	if !slices.ContainsFunc(g.searches, func(s *Search) bool { return s.read.Parts[part].Entries > 0 }) {
		return nil
	}
	if err := index.load(g.logs.spill, part); err != nil {
		return err
	}
	for _, s := range g.searches {
		err := eachEntry(s.read.Parts[part:part+1], func(e entry) error {
			e.found = index.find(e, s.records.topics[e.topic].number, s.records.numbers, s.isAlone)
			return e.put(s.joined, &s.buffer)
		})
		if err != nil {
			return err
		}
	}
	return nil
}
