package polling

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

const (
	// shareFrom is the number of pending rows at which a round leaves shards to other instances. A smaller round
	// ends before another could begin.
	shareFrom = 1000
	// shareShards is the number of shards that such a round locks.
	shareShards = shards / 4
	// publishTimeout is how long a round waits for Kafka before it releases its rows. A broker restart takes
	// seconds. A longer transaction would hold back vacuum in the whole database.
	publishTimeout = 30 * time.Second
	// throttledTimeout is the limit under a quota. A broker also throttles the repeats of a request that it rejects.
	throttledTimeout = 15 * time.Minute
)

// outcome is the result of a round.
type outcome struct {
	published int
	// complete: every row that was pending when the round began is published.
	complete bool
	// awaitedTopic: the round has ended early, and its other rows are still pending.
	awaitedTopic bool
	// untried lists the shards with pending rows that the round has not locked.
	untried []int64
}

// round publishes one batch of a table. The package documentation lists the steps.
func (s *session) round(ctx context.Context, t *table) (o outcome, err error) {
	s.awaitQuota(ctx)
	if ctx.Err() != nil {
		return outcome{}, nil
	}
	wanted, pending, err := s.pendingShards(ctx, t)
	if err != nil || pending == 0 {
		o.complete = err == nil && len(t.held) == 0
		t.held = nil
		return o, err
	}
	all, found := len(wanted), slices.Clone(wanted)
	if pending >= shareFrom && all > shareShards {
		at := rand.N(all)
		wanted = append(wanted[at:], wanted[:at]...)[:shareShards]
	}
	// From here on, the stop signal leaves time to finish the current batch.
	working, cancel := s.untilStop(ctx)
	defer cancel()
	defer func() {
		if err == nil {
			return
		}
		// The connection may be gone; then the server rolls back.
		_ = s.exec(working, "ROLLBACK")
		if working.Err() != nil {
			// err is not wrapped, because a cancellation would count as a clean stop.
			err = fmt.Errorf("%w: %s", context.Cause(working), err.Error())
		}
	}()
	durable, err := s.makeDurable(working, t, wanted)
	if err != nil {
		return outcome{}, err
	}
	locked, listed, err := s.begin(working, t, durable.shards)
	if err != nil {
		return outcome{}, err
	}
	if len(listed) > 0 {
		if err := s.checkUnaltered(working, t); err != nil {
			return outcome{}, err
		}
	}
	ready, unready := durable.filter(listed)
	rows, held, stopped := s.read(working, t, locked, ready)
	if len(rows) == 0 {
		maps.Copy(held, unready) // their rows are locked or keep changing, and may fill every list
	}
	slow, isSlow := errors.AsType[*slowTopic](stopped)
	if isSlow {
		stopped = nil
	}
	if stopped != nil && !errors.As(stopped, new(*router.StopError)) && !errors.Is(stopped, undelivered.ErrWaiting) {
		return outcome{}, stopped
	}
	limit := s.p.o.Limits.Records
	o = outcome{
		published: len(rows),
		complete:  len(locked) == all && len(t.held) == 0 && pending < limit && len(rows) == durable.pending,
		untried:   slices.DeleteFunc(found, func(shard int64) bool { return slices.Contains(locked, shard) }),
	}
	if err := s.publish(working, t, rows); err != nil {
		return outcome{}, err
	}
	t.hold(held, max(pending, len(listed)) >= limit, limit)
	if o.awaitedTopic = isSlow; isSlow {
		s.awaitTopic(ctx, slow)
	}
	// An undeliverable row stays pending, but the rows before it are published.
	return o, stopped
}

// begin starts a transaction, locks those of the wanted shards that are free, and lists their pending rows.
func (s *session) begin(ctx context.Context, t *table, wanted []int64) (locked []int64, listed []listedRow, err error) {
	if err := s.conn.PgConn().Exec(ctx, postgres.BeginSQL(s.conn)).Close(); err != nil {
		return nil, nil, err
	}
	if locked, err = s.lock(ctx, t, wanted); err != nil {
		return nil, nil, err
	}
	listed, err = s.list(ctx, t, locked)
	return locked, listed, err
}

// hold records the keys that the next round skips. more means that their rows could otherwise fill the whole round.
func (t *table) hold(keys map[int64]bool, more bool, limit int) {
	if !more || len(t.held)+len(keys) > limit {
		t.held = nil
		return
	}
	for key := range keys {
		t.held = append(t.held, key)
	}
}

// errUnfinished means that stop-timeout expired during a batch.
var errUnfinished = errors.New("the current batch was not published and marked within stop-timeout")

// untilStop returns a context that ends StopTimeout after ctx does.
func (s *session) untilStop(ctx context.Context) (context.Context, context.CancelFunc) {
	working, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	release := context.AfterFunc(ctx, func() {
		s.p.setPhase(connector.PhaseStopping)
		if connect.Sleep(working, s.p.o.StopTimeout) == nil {
			cancel(fmt.Errorf("%w (%s): the next start publishes it, possibly a second time",
				errUnfinished, s.p.o.StopTimeout))
		}
	})
	return working, func() { release(); cancel(nil) }
}

// pendingShards returns the shards of the oldest pending rows, and the number of these rows.
func (s *session) pendingShards(ctx context.Context, t *table) (found []int64, pending int, err error) {
	rows, err := postgres.Get(ctx, s.conn, func() ([][][]byte, error) {
		return s.query(ctx, t.shardsSQL, numbers(t.held))
	})
	if err != nil {
		return nil, 0, fmt.Errorf("find pending rows of %s: %w", t.name(), err)
	}
	for _, r := range rows {
		shard, err1 := strconv.ParseInt(string(r[0]), 10, 64)
		n, err2 := strconv.Atoi(string(r[1]))
		if err := errors.Join(err1, err2); err != nil {
			return nil, 0, err
		}
		found, pending = append(found, shard), pending+n
	}
	return found, pending, nil
}

// lock locks the shards that no other instance holds, until the transaction ends.
func (s *session) lock(ctx context.Context, t *table, wanted []int64) (locked []int64, err error) {
	rows, err := s.query(ctx, t.lockSQL, numbers(wanted), t.lock)
	if err != nil {
		return nil, fmt.Errorf("lock shards of %s: %w", t.name(), err)
	}
	for _, r := range rows {
		n, err := strconv.ParseInt(string(r[0]), 10, 64)
		if err != nil {
			return nil, err
		}
		locked = append(locked, n)
	}
	return locked, nil
}

// publish publishes the batch, marks or deletes the acknowledged rows, and commits.
func (s *session) publish(ctx context.Context, t *table, rows []lockedRow) error {
	if len(rows) == 0 {
		return s.exec(ctx, "COMMIT")
	}
	acked, publishErr := s.publishBatch(ctx)
	publishErr = connector.OnKafka(publishErr)
	testhook.KillAt(testhook.Committed)
	type group struct {
		table string
		mark  bool
	}
	places := map[group][]string{}
	n := 0
	for i, ok := range acked {
		if ok {
			// Mark a dead-lettered row instead of deleting it, if possible: the dead letter may be truncated.
			g := group{rows[i].table, !t.Delete || rows[i].dead && t.markSQL != ""}
			places[g] = append(places[g], rows[i].ctid)
			n++
		}
	}
	for g, ctids := range places {
		sql := t.deleteSQL
		if g.mark {
			sql = t.markSQL
		}
		if err := s.markRows(ctx, t, sql, g.table, ctids); err != nil {
			return withEarlier(err, publishErr)
		}
	}
	if err := s.exec(ctx, "COMMIT"); err != nil {
		return withEarlier(fmt.Errorf("commit the marks of %s: %w", t.name(), err), publishErr)
	}
	testhook.KillAt(testhook.Confirmed)
	s.p.published(t, n)
	return publishErr
}

// withEarlier combines err with an earlier error, if there was one.
func withEarlier(err, before error) error {
	if before == nil {
		return err
	}
	return fmt.Errorf("%w; and %w", before, err)
}

// markRows marks or deletes rows and verifies the result. Rows that stay pending would be published in every round,
// so that is a fatal error.
func (s *session) markRows(ctx context.Context, t *table, sql, oid string, ctids []string) error {
	rows, err := s.query(ctx, sql, oid, array(ctids))
	switch {
	case err == nil:
	case !replication.CauseOf(err).Transient():
		return s.refuseMark(t, len(ctids), len(ctids), err)
	default:
		return fmt.Errorf("mark published rows of %s: %w", t.name(), err)
	}
	changed, err1 := strconv.Atoi(string(rows[0][0]))
	pending, err2 := strconv.Atoi(string(rows[0][1]))
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	if changed == len(ctids) && pending == 0 {
		return nil
	}
	return s.refuseMark(t, len(ctids)-changed+pending, len(ctids), nil)
}

func (s *session) refuseMark(t *table, n, of int, err error) error {
	return &checkpoint.Refusal{
		What: fmt.Sprintf("%d of %d published rows of %s could not be marked or deleted: "+
			"a trigger, a rule or a constraint of the table keeps them pending", n, of, t.name()),
		Risk: "their events would be published repeatedly; they are already in Kafka",
		Remedy: fmt.Sprintf("allow UPDATE and DELETE by the role of source.dsn in the triggers and "+
			"constraints of %s", t.mark.PrintableSQL()),
		Err: err,
	}
}

func (s *session) exec(ctx context.Context, sql string) error {
	_, err := s.query(ctx, sql)
	return err
}

// query runs one statement and returns its rows as text. Arguments are text too.
func (s *session) query(ctx context.Context, sql string, args ...string) ([][][]byte, error) {
	values := make([][]byte, len(args))
	for i, a := range args {
		values[i] = []byte(a)
	}
	r := s.conn.PgConn().ExecParams(ctx, sql, values, nil, nil, nil).Read()
	return r.Rows, r.Err
}

// array formats an array literal. The elements must not need escaping.
func array(list []string) string { return `{"` + strings.Join(list, `","`) + `"}` }

func numbers(list []int64) string {
	texts := make([]string, len(list))
	for i, n := range list {
		texts[i] = strconv.FormatInt(n, 10)
	}
	return "{" + strings.Join(texts, ",") + "}"
}
