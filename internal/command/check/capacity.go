package check

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// replayNeeds is how many slots, and how many walsenders, a replay uses while it finds its range.
const replayNeeds = 2

// Tally holds what the files that were checked so far still need, by server and then by slot.
type Tally map[string]map[string]demand

// demand is what connectors need of a server, and do not have yet.
type demand struct {
	slots, senders int
	replays        bool
}

// add records the demand of a connector. It returns the sum for the other connectors of its server, and their number.
func (t Tally) add(server, slot string, own demand) (others demand, n int) {
	if t == nil {
		return others, 0
	}
	if t[server] == nil {
		t[server] = map[string]demand{}
	}
	t[server][slot] = own
	for name, d := range t[server] {
		if name != slot {
			others = demand{others.slots + d.slots, others.senders + d.senders, others.replays || d.replays}
		}
	}
	return others, len(t[server]) - 1
}

// reserve is how many slots, and how many walsenders, a feature of a managed service needs.
type reserve struct {
	feature string
	count   int
	holds   string // SQL: the rows of pg_replication_slots that it has already
}

// capacity is the use of slots or of walsenders. The fields from own on count what is needed beyond used.
type capacity struct {
	used, limit                  int
	own, others, service, replay int
}

func (c capacity) needed() int { return c.own + c.others + c.service + c.replay }

// tooFew reports whether something would be refused even without a replay.
func (c capacity) tooFew() bool { return c.used+c.needed()-c.replay > c.limit }

// checkCapacity adds up the slots and walsenders that all files, a replay and the service need. Only what keeps this
// connector from starting is a problem. The start itself refuses if no slot is free.
func (d *database) checkCapacity(ctx context.Context, r reserve) error {
	f, db := d.facts, d.facts.Database
	slots, senders := capacity{used: db.Slots, limit: db.MaxSlots}, capacity{limit: db.MaxWALSenders, own: 1}
	var held, active int
	var started time.Time // a standby or a clone has the same system identifier, but its own slots
	err := postgres.QueryRow(ctx, d.conn, `
SELECT (SELECT count(*) FROM pg_catalog.pg_stat_replication WHERE application_name <> $1),
       count(*), count(*) FILTER (WHERE active), pg_catalog.pg_postmaster_start_time()
  FROM pg_catalog.pg_replication_slots WHERE `+cmp.Or(r.holds, "false"),
		d.o.AppName).Scan(&senders.used, &held, &active, &started) // the walsender of this check may still be exiting
	if err != nil {
		return fmt.Errorf("count walsenders: %w", err)
	}
	own := demand{replays: d.o.Anchor.Enabled()}
	if !f.SlotFound {
		own.slots++
	}
	if own.replays && !f.AnchorFound {
		own.slots++
	}
	if !f.Slot.Active {
		own.senders++
	}
	others, files := d.o.Tally.add(fmt.Sprint(db.SystemID, " ", started.UnixMicro()), f.SlotName, own)
	slots.own, slots.others, slots.service = own.slots, others.slots, max(r.count-held, 0)
	senders.others, senders.service = others.senders, max(r.count-active, 0)
	if own.replays || others.replays {
		slots.replay, senders.replay = replayNeeds, replayNeeds
	}
	d.reportSlots(slots, r, files)
	d.reportSenders(senders, r, files)
	return nil
}

func (d *database) reportSlots(c capacity, r reserve, files int) {
	const setting = "max_replication_slots"
	effect := c.describe(r, files)
	if c.replay > 0 {
		effect += "; with replay.retain-wal: 0, a connector needs only one"
	}
	switch {
	case c.limit == 0:
		d.raise("slots-exhausted", Problem, setting, c, "the connector needs a slot")
	case c.used >= c.limit && !d.facts.SlotFound: // the start has refused, and its fix counts only this connector
		if c.needed() > replication.SpareSlots {
			d.raise("slots-exhausted", Problem, setting, c, effect)
		}
	case c.tooFew():
		d.raise("slots-too-few", Warning, setting, c, effect)
	case c.used+c.needed() > c.limit:
		d.raise("slots-too-few-for-replay", Warning, setting, c, "a replay needs two; "+effect)
	default:
		d.add("slots-enough", OK, "%d of %s = %d are in use", c.used, setting, c.limit)
	}
}

func (d *database) reportSenders(c capacity, r reserve, files int) {
	const setting, standbysFirst = "max_wal_senders", "; raise it on each standby server first, or recovery pauses there"
	switch spare := c.limit - c.used - c.needed(); {
	case c.used >= c.limit:
		d.raise("walsenders-exhausted", Problem, setting, c, "the connector needs a walsender"+standbysFirst)
	case c.tooFew():
		d.raise("walsenders-too-few", Warning, setting, c, c.describe(r, files)+standbysFirst)
	case spare+c.replay == 0:
		d.raise("walsenders-none-spare", Warning, setting, c, "none is left for a standby instance or replay"+standbysFirst)
	case spare < 0:
		d.raise("walsenders-too-few-for-replay", Warning, setting, c,
			"a replay needs two; "+c.describe(r, files)+standbysFirst)
	default:
		d.add("walsenders-enough", OK, "%d of %s = %d are in use by others", c.used, setting, c.limit)
	}
}

// describe says who needs how many. files is the number of the other files.
func (c capacity) describe(r reserve, files int) string {
	var parts []string
	for i, n := range []int{c.own, c.others, c.service, c.replay} {
		if n > 0 {
			who := []string{"this connector", quantity(files, "other file"), r.feature, "a replay"}[i]
			parts = append(parts, fmt.Sprint(n, " for ", who))
		}
	}
	return fmt.Sprintf("%d more are needed (%s)", c.needed(), strings.Join(parts, ", "))
}

// raise adds a finding whose fix leaves room for everything that c counts, and for a replay.
func (d *database) raise(id problem.ID, status, setting string, c capacity, effect string) {
	f := d.add(id, status, "%d of %s = %d are in use: %s", c.used, setting, c.limit, effect)
	more := max(replication.SpareSlots, c.needed()-c.replay+replayNeeds)
	f.change = checkpoint.ServerChange{Setting: setting, Value: fmt.Sprint(c.used + more)}
	f.Fix, f.Restart = alterSystem(f.change), true
}
