package replication

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
)

// decoded is an output that describes the events of what it receives.
type decoded struct {
	decoder *Decoder
	events  []string
}

func (d *decoded) add(lsn checkpoint.LSN, msg []byte) error {
	ev, err := d.decoder.Decode(lsn, msg)
	if ev != nil {
		d.events = append(d.events, describe(ev))
	}
	return err
}

func (d *decoded) addProgress(lsn checkpoint.LSN) {
	d.events = append(d.events, fmt.Sprint("at ", lsn))
}

// block is the first block of transaction 7, with messages that in has tagged.
func block(messages ...wire) []wire {
	return append(append([]wire{wire{'S'}.u32(7).u8(1)}, messages...), wire{'E'})
}

func in(xid uint32, msg wire) wire { return append(wire{msg[0]}.u32(xid), msg[1:]...) }

func TestStreamedTransactionsAreAssembledOrRefused(t *testing.T) {
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	table, row := relation(1, "public", "t", IdentityDefault, "*id"), insert(1, "1")
	message, large := logicalMessage(true, 5, "p", "m"), insert(1, strings.Repeat("x", 100_000))
	rollback := func(sub uint32) wire { return wire{'A'}.u32(7).u32(sub) }
	end := in(7, wire{'c'}).u8(0).u64(0x10).u64(0x20).u64(0)
	for _, c := range []struct {
		name     string
		messages []wire
		old      bool
		from     checkpoint.LSN
		want     string
	}{
		{
			name:     "only changes of the transaction itself",
			messages: append(block(in(7, table), in(7, row)), end),
			want:     "begin, 0 c public.t new(id=1), commit",
		},
		{
			name:     "the server may not report that a savepoint was rolled back",
			messages: append(block(in(7, table), in(8, insert(1, "2")), in(7, row)), end),
			want:     "again: " + errSavepoint.Error(),
		},
		{
			name:     "a rollback discards the DDL of other sessions too",
			messages: append(block(), rollback(8), end),
			want:     "again: " + errSavepoint.Error(),
		},
		{name: "nothing is published", messages: append(block(), end), want: "at 0/20"},
		{name: "PostgreSQL 14 sends that", messages: append(block(), end), old: true, want: "begin, commit"},
		{name: "rolled back", messages: append(block(in(7, table), in(7, row)), rollback(7))},
		{
			name: "the server spills what precedes the start", from: 2,
			messages: block(in(7, table), in(7, row)),
			want:     "again: " + errBeforeStart.Error(),
		},
		{name: "unpublished, and begun before the start", from: 2, messages: append(block(), end), want: "at 0/20"},
		{
			name:     "no directory",
			messages: append(block(in(7, table), in(7, large)), end),
			want:     "again: create a temporary file",
		},
		{
			name:     "above the limit",
			messages: append(block(in(7, table), in(7, insert(1, strings.Repeat("x", 1<<20)))), end),
			want:     "again: " + errSpoolLimit.Error(),
		},
		{
			name:     "a message may be in the savepoint",
			messages: append(block(in(7, message)), end),
			want:     "again: " + errMessage.Error(),
		},
		{
			name:     "the schema is renamed meanwhile",
			messages: append(block(in(7, table), in(7, row)), relation(1, "renamed", "t", IdentityDefault, "*id"), end),
			want:     "again: " + errDescribedTwice.Error(),
		},
	} {
		out := &decoded{decoder: NewDecoder(1, nil)}
		a := assembler{out: out, limit: 1 << 20, sendsEmpty: c.old, from: c.from}
		for _, msg := range c.messages {
			err := a.accept(1, msg)
			if errors.Is(err, ErrStreamed) {
				out.events = append(out.events, "again:"+strings.Split(err.Error(), ":")[1])
				_ = a.close(err)
				break
			} else if err != nil {
				t.Fatalf("%s: %v", c.name, err)
			}
		}
		if got := strings.Join(out.events, ", "); got != c.want || a.spooled != 0 || len(a.open) != 0 {
			t.Errorf("%s: got %q, want %q; %d bytes and %d transactions are left", c.name, got, c.want, a.spooled, len(a.open))
		}
	}
}

func FuzzAssembler(f *testing.F) {
	f.Add([]byte(wire{'S'}.u32(7).u8(1)), []byte(in(7, insert(1, "1"))), []byte{'E'}, []byte(in(7, wire{'c'}).u8(0).u64(1).u64(2).u64(0)))
	f.Fuzz(func(t *testing.T, a, b, c, d []byte) {
		assembler := assembler{out: &decoded{decoder: NewDecoder(1, nil)}, limit: 1000}
		for _, msg := range [][]byte{a, b, c, d} {
			if assembler.accept(1, msg) != nil {
				break
			}
		}
		if _ = assembler.close(nil); len(assembler.open) != 0 || assembler.spooled != 0 {
			t.Errorf("%d bytes are left", assembler.spooled)
		}
	})
}
