package undelivered

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/outbox"
)

// Reader reads topics. *fold.Reader implements it.
type Reader interface {
	List(ctx context.Context, topics ...string) (start, end map[string]fold.Offsets, err error)
	Read(ctx context.Context, topic string, start, end fold.Offsets, handle func(*kgo.Record) error) error
}

// Letters reads the dead letters of a connector's events.
type Letters struct {
	Reader  Reader
	Options router.Options
	// Ledger may have outboxes that Options no longer has. It and Producers are from the checkpoint, if there is one.
	Ledger    Ledger
	Producers []int64

	byIDColumn map[string]letterIndex // see ByID
}

// letterIndex has the events with a letter, by outbox and name, and whether each is unsent: a letter is open, or was
// dismissed.
type letterIndex struct {
	unsent  map[string]map[string]bool
	expired bool // older letters are gone
}

// NewLetters returns the Letters of a connector with a checkpoint.
func NewLetters(r Reader, o router.Options, cp checkpoint.Checkpoint) (Letters, error) {
	ledger, err := LedgerOf(cp)
	return Letters{Reader: r, Options: o, Ledger: ledger, Producers: cp.Producers}, err
}

// place locates a letter in the dead-letter topic.
type place struct {
	partition int32
	offset    int64
}

// stub is what a search keeps of each open letter.
type stub struct {
	place
	commit   checkpoint.LSN // 0 with polling
	seq      uint64
	millis   int64
	bytes    int
	checksum uint32
}

// Found describes the letters of one outbox.
type Found struct {
	Settled int64 // letters with a receipt
	open    map[place]stub
}

// Open returns the number of letters without a receipt.
func (f Found) Open() int64 { return int64(len(f.open)) }

// Newest returns the time of the last open letter, or the start of 1970.
func (f Found) Newest() time.Time {
	var millis int64
	for _, s := range f.open {
		millis = max(millis, s.millis)
	}
	return time.UnixMilli(millis)
}

// inOrder returns the open letters as their events were routed. Those of one key share a partition.
func (f Found) inOrder() []stub {
	return slices.SortedFunc(maps.Values(f.open), func(a, b stub) int {
		return cmp.Or(cmp.Compare(a.commit, b.commit), cmp.Compare(a.seq, b.seq),
			cmp.Compare(a.partition, b.partition), cmp.Compare(a.offset, b.offset))
	})
}

// Find reads the whole topic, and returns the letters by outbox. The result has every outbox of the Ledger.
func (l Letters) Find(ctx context.Context) (map[string]Found, error) {
	start, end, err := l.offsets(ctx)
	if err != nil {
		return nil, err
	}
	all := map[string]Found{}
	for name := range l.Ledger {
		all[name] = Found{}
	}
	onLetter := func(name string, r *kgo.Record) {
		if all[name].open == nil {
			all[name] = Found{open: map[place]stub{}}
		}
		all[name].open[place{r.Partition, r.Offset}] = stubOf(r)
	}
	onReceipt := func(x receipt, letter place) {
		f := all[x.Outbox]
		if _, open := f.open[letter]; open {
			delete(f.open, letter)
			f.Settled++
			all[x.Outbox] = f
		}
	}
	return all, l.scan(ctx, start, end, onLetter, onReceipt)
}

// ByPosition returns whether each event with a letter is unsent, by its header position.
func (l Letters) ByPosition(ctx context.Context) (map[string]bool, error) {
	x, err := l.index(ctx, func(_ string, r *kgo.Record) (string, string) { return "", string(fold.Header(r, "position")) })
	return x.unsent[""], err
}

// ByID is like ByPosition, for the event ids of one outbox table. expired means that older letters are gone. One read
// of the topic serves all outboxes with that idColumn, so later letters need a new Letters.
func (l *Letters) ByID(ctx context.Context, outboxTable, idColumn string) (unsent map[string]bool, expired bool, err error) {
	x, isRead := l.byIDColumn[idColumn]
	if isRead {
		return x.unsent[outboxTable], x.expired, nil
	}
	x, err = l.index(ctx, func(table string, r *kgo.Record) (string, string) {
		inRow := fold.Member(fold.Member(r.Value, `"row"`), strconv.Quote(idColumn))
		return table, cmp.Or(EventID(r), textOf(inRow)) // the header is there if the id is inside a column
	})
	if err != nil {
		return nil, false, err
	}
	if l.byIDColumn == nil {
		l.byIDColumn = map[string]letterIndex{}
	}
	l.byIDColumn[idColumn] = x
	return x.unsent[outboxTable], x.expired, nil
}

// index reads the whole topic. It leaves out an event whose name is empty.
//
// Read the letters before the topics of the events. Otherwise an event that the connector sends in between looks absent,
// although its letter is closed.
func (l Letters) index(
	ctx context.Context, name func(outboxTable string, letter *kgo.Record) (table, event string),
) (letterIndex, error) {
	start, end, err := l.offsets(ctx)
	if err != nil {
		return letterIndex{}, err
	}
	type named struct{ outbox, event string }
	unsent, open := map[string]map[string]bool{}, map[place]named{}
	err = l.scan(ctx, start, end, func(outboxTable string, r *kgo.Record) {
		table, event := name(outboxTable, r)
		if event == "" {
			return
		}
		if unsent[table] == nil {
			unsent[table] = map[string]bool{}
		}
		unsent[table][event], open[place{r.Partition, r.Offset}] = false, named{table, event}
	}, func(x receipt, letter place) {
		if x.Outcome != outcomeDismissed {
			delete(open, letter)
		}
	})
	for _, n := range open {
		unsent[n.outbox][n.event] = true
	}
	return letterIndex{unsent, fold.Span(nil, start) > 0}, err
}

// IsForeign reports whether a record in a shared topic names another connector.
func (l Letters) IsForeign(r *kgo.Record) bool { return isForeign(r, l.Options.Name) }

func stubOf(r *kgo.Record) stub {
	s := stub{place: place{r.Partition, r.Offset}, millis: r.Timestamp.UnixMilli(), bytes: len(r.Value), checksum: checksum(r)}
	if commit, seq, read, err := checkpoint.ParseHeader(string(fold.Header(r, "position"))); err == nil {
		if s.commit, s.seq = commit, seq; read { // an existing row follows that transaction
			s.seq = ^uint64(0)
		}
	}
	return s
}

func (l Letters) offsets(ctx context.Context) (start, end fold.Offsets, err error) {
	topic := l.Options.DeadLetterTopic
	if topic == "" {
		return nil, nil, nil
	}
	starts, ends, err := l.Reader.List(ctx, topic)
	if err != nil {
		return nil, nil, fmt.Errorf("look up dead-letter topic %s: %w", topic, err)
	}
	return starts[topic], ends[topic], nil
}

func (l Letters) scan(
	ctx context.Context, start, end fold.Offsets, onLetter func(string, *kgo.Record), onReceipt func(receipt, place),
) error {
	open := map[int32]openLetters{}
	err := l.Reader.Read(ctx, l.Options.DeadLetterTopic, start, end, func(r *kgo.Record) error {
		if open[r.Partition] == nil {
			open[r.Partition] = openLetters{}
		}
		letters := open[r.Partition]
		if fold.Header(r, headerReceipt) != nil {
			var x receipt
			if err := json.Unmarshal(r.Value, &x); err != nil {
				return fmt.Errorf("receipt at offset %d of partition %d: %w", r.Offset, r.Partition, err)
			}
			onReceipt(x, place{r.Partition, letters.end(x, start[r.Partition])})
		} else if outbox := l.outboxOf(r.Value); outbox != "" && l.IsOwn(r) {
			sum := checksum(r)
			letters[sum] = append(letters[sum], r.Offset)
			onLetter(outbox, r)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("read dead-letter topic %s: %w", l.Options.DeadLetterTopic, err)
	}
	return nil
}

// IsOwn reports whether a letter is this connector's, rather than that of a replay or of another connector.
func (l Letters) IsOwn(r *kgo.Record) bool {
	if fold.Header(r, "replay") != nil || isForeign(r, l.Options.Name) {
		return false
	}
	return !r.Attrs.IsTransactional() || len(l.Producers) == 0 || slices.Contains(l.Producers, r.ProducerID)
}

// outboxOf returns the outbox of a dead letter, or "" if it is no event's.
func (l Letters) outboxOf(value []byte) string {
	table := textOf(fold.Member(value, `"table"`))
	if table == "" {
		if message := fold.Member(value, `"message"`); fold.Member(message, `"text"`) != nil {
			return MessageOutbox(textOf(fold.Member(message, `"prefix"`)))
		}
		return ""
	}
	if op := textOf(fold.Member(value, `"op"`)); op != "c" && op != "r" {
		return ""
	}
	covers := func(o outbox.Options) bool { return o.Prefix == "" && glob.Covers(o.Schema+"."+o.Table, table) }
	if _, known := l.Ledger[table]; known || slices.ContainsFunc(l.Options.Outbox, covers) {
		return table
	}
	return ""
}

// messageName precedes the quoted prefix in the name of an outbox of logical messages.
const messageName = "message "

// MessageOutbox returns the name of the outbox whose logical messages have a prefix.
func MessageOutbox(prefix string) string { return messageName + strconv.Quote(prefix) }

// textOf returns a JSON string's text, and "" for anything else.
func textOf(value []byte) (text string) {
	if json.Unmarshal(value, &text) != nil {
		return ""
	}
	return text
}
