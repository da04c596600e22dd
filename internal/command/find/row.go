package find

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/command/tail"
	"github.com/walrelay/walrelay/internal/tables/verify"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
)

// maxRows limits the rows of one key. There are several if the columns under source.keys are not unique.
const maxRows = 100

// rowTarget is one key of a table.
type rowTarget struct {
	*finder
	rowsRead
	visible
	table snapshot.Table
	rel   *replication.Relation
	form  *router.RowForm
	check *verify.RowCheck

	convertKey func([]byte) []byte

	keyTuple replication.Tuple // has at least the key's columns
	key, row []byte            // as in a decoded record; nil if there is none
	// fault is why the key or the row cannot be encoded.
	fault *router.RouteError
	// verdict is that of the last call of delivered.
	verdict verify.Verdict
}

// findRow looks in the table that has the row. If none has it, its delete may be in the topic of any.
func (f *finder) findRow(ctx context.Context, tables []snapshot.Table) (out outcome, err error) {
	var targets []*rowTarget
	for _, table := range tables {
		t, err := f.newRowTarget(ctx, table)
		if err != nil {
			return out, err
		}
		if len(t.rows) > 0 || t.filtered {
			return t.find(ctx)
		}
		targets = append(targets, t)
	}
	asked := f.answer.Table
	for _, t := range targets {
		if out, err = t.find(ctx); err != nil || len(f.answer.Records)+len(f.answer.DeadLetters) > 0 {
			return out, err
		}
	}
	f.answer.Table = asked
	return out, nil
}

func (f *finder) newRowTarget(ctx context.Context, table snapshot.Table) (_ *rowTarget, err error) {
	t := &rowTarget{finder: f, table: table, visible: visible{format: f.o.Format}}
	if t.rel, err = f.describe(ctx, table); err != nil {
		return nil, err
	}
	if t.form, err = f.router.RowForm(t.rel); err != nil {
		return nil, err
	}
	t.convertKey = t.form.KeyConverter()
	var keyColumns []int
	keyColumns, t.unhidden = t.form.Columns()
	if err := t.distrustReusedNames(ctx); err != nil {
		return nil, err
	}
	q := rowQuery{rel: t.rel, omitted: f.probe.Omitted(t.rel), limit: maxRows}
	if q.condition, err = t.readKey(ctx, keyColumns); err != nil {
		return nil, err
	}
	if q.filter, err = f.filterOf(ctx, table); err != nil {
		return nil, err
	}
	t.check, err = f.probe.Check(ctx, table, t.rel, func(test string) (_ snapshot.MVCC, err error) {
		t.rowsRead, err = f.readRows(ctx, q, test)
		return t.snapshot, err
	})
	if err != nil {
		return nil, err
	}
	return t, t.encode()
}

// readKey sets keyTuple from the arguments, and returns the SQL condition for it.
func (t *rowTarget) readKey(ctx context.Context, columns []int) (string, error) {
	var names []string
	for _, i := range columns {
		names = append(names, t.rel.Columns[i].Name)
	}
	args, err := parseKey(t.o.Key, t.rel, names)
	if err != nil {
		return "", err
	}
	t.keyTuple = slices.Repeat(replication.Tuple{valueOf(nil)}, len(t.rel.Columns))
	values := make([]string, len(args))
	for n, i := range columns {
		if values[n], err = t.canonical(ctx, t.rel.Columns[i], args[n]); err != nil {
			return "", err
		}
		t.keyTuple[i] = valueOf([]byte(values[n]))
	}
	condition, err := snapshot.KeyCondition(ctx, t.conn, t.rel.OID, names)
	if err != nil {
		return "", err
	}
	return condition(values), nil
}

// encode sets key and row. A row has the last word on its key: equal values can be spelled differently, as in citext.
func (t *rowTarget) encode() error {
	if len(t.rows) > 0 {
		t.keyTuple = t.rows[0].Tuple
	}
	key, err := t.form.AppendKey([]byte{}, t.keyTuple)
	if err == nil {
		t.key = key
	}
	if err == nil && len(t.rows) > 0 {
		t.row, err = t.form.AppendRow(nil, t.rows[0].Tuple)
	}
	if errors.As(err, &t.fault) {
		t.row, err = nil, nil
	}
	t.current = [][]byte{t.key, t.row}
	return err
}

func (t *rowTarget) find(ctx context.Context) (outcome, error) {
	a := &t.answer
	a.Table, a.Key, a.Row, a.rowText = t.table.String(), asJSON(t.key), t.row, tail.Row(nil, t.row)
	if t.filtered && len(t.rows) == 0 {
		return outcome{Excluded, "the row exists, but the table's row filter leaves it out (source.rows, or the " +
			"publication's WHERE)", "if consumers need the row, change the filter"}, nil
	}
	home := &replication.Change{Op: replication.OpDelete, Relation: t.rel, Old: t.keyTuple, OldIsKey: true}
	l, err := t.look(ctx, t, []string{t.form.Topic()}, home)
	if err != nil {
		return outcome{}, err
	}
	own := t.own(l.records.found())
	for _, r := range slices.Backward(own[max(len(own)-t.o.Records, 0):]) {
		a.Records = append(a.Records, t.record(r))
	}
	a.DeadLetters = l.letters.shown(t.hides)
	return t.judge(ctx, l)
}

// match implements target. It takes the key's records whoever wrote them, because consumers apply them all.
func (t *rowTarget) match(ctx context.Context, r *kgo.Record) (bool, error) {
	keyRegistered, valueRegistered := t.form.Registered()
	if err := t.decode(ctx, r, keyRegistered, false); err != nil {
		return false, err
	}
	key := t.withoutSchema(r.Key)
	isKey := key != nil && t.key != nil && bytes.Equal(key, t.key)
	mayTruncate := key == nil || string(key) == "{}" // a compacted topic needs a key
	if !isKey && !mayTruncate {
		return false, nil
	}
	err := t.decode(ctx, r, false, valueRegistered)
	return isKey || t.op(r) == opTruncate, err
}

func (f *finder) decode(ctx context.Context, r *kgo.Record, key, value bool) error {
	if !key && !value {
		return nil
	}
	return f.o.Registry.Decode(ctx, r, key, value)
}

// own returns the matches that are shown: the table's own, and a truncate only if it has removed one of them. A
// tombstone that repeats the delete before it is left out.
func (t *rowTarget) own(found []*kgo.Record) (own []*kgo.Record) {
	last := map[int32]string{} // the last operation in each partition
	for _, r := range found {
		op, before := t.op(r), last[r.Partition]
		repeats := op == opTombstone && before == opDelete
		hadNoRow := before == "" || isRemoval(before)
		removesNothing := op == opTruncate && hadNoRow
		if t.check.Owns(r) && !repeats && !removesNothing {
			own, last[r.Partition] = append(own, r), op
		}
	}
	return own
}

func isRemoval(op string) bool { return op == opDelete || op == opTombstone || op == opTruncate }

// delivered implements target.
func (t *rowTarget) delivered(ctx context.Context, found []*kgo.Record) (bool, int, error) {
	own := t.own(found)
	if len(own) == 0 || t.fault != nil {
		return false, 0, nil
	}
	var err error
	t.verdict, _, err = t.check.Compare(ctx, t.key, t.rows, found, false)
	return t.verdict == verify.Equal || t.verdict == verify.Trimmed, len(own), err
}

// isLetter implements target. A dead letter has the key in JSON, whatever the format.
func (t *rowTarget) isLetter(r *kgo.Record) bool {
	if t.key == nil || text(r.Value, `"table"`) != t.table.String() {
		return false
	}
	return bytes.Equal(t.convertKey(t.withoutSchema(r.Key)), t.key)
}

// await implements target.
func (t *rowTarget) await(ctx context.Context) (outcome, error) {
	return t.awaitTable(ctx, t.table.String(), t.check)
}
