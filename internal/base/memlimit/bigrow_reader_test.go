package memlimit_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/walrelay/walrelay/internal/base/memlimit"
)

func message(kind byte, parts ...[]byte) []byte {
	body := slices.Concat(parts...)
	return append(binary.BigEndian.AppendUint32([]byte{kind}, uint32(len(body)+4)), body...)
}

func value(v []byte) []byte { return append(binary.BigEndian.AppendUint32(nil, uint32(len(v))), v...) }

// conversation has each kind of row with the value v, between small messages.
func conversation(v []byte) []byte {
	xlog, small, kept := append([]byte{'w'}, make([]byte, 24)...), value([]byte("id")), value(make([]byte, 5000))
	return slices.Concat(
		message('D', []byte{0, 1}, small),
		message('D', []byte{0, 4}, kept, []byte{255, 255, 255, 255}, value(v), small),
		message('Z', []byte("I")),
		message('d', xlog, []byte("Uoid.O\x00\x02t"), value(v), []byte("nN\x00\x03ut"), value(v), []byte("t"), small),
		message('d', xlog, []byte("M\x01lsn.....prefix\x00"), value(v)),
		message('d', xlog, []byte("C")),
	)
}

func TestOnlyTheLargestValuesOfAHugeRowAreCut(t *testing.T) {
	huge := []byte(strings.Repeat("€", 20000))
	cut := memlimit.Cut{Prefix: huge[:4095], Size: len(huge), SHA256: sha256.Sum256(huge)}
	in := conversation(huge)
	for name, split := range map[string]func(io.Reader) io.Reader{
		"whole": func(r io.Reader) io.Reader { return r }, "bytes": iotest.OneByteReader, "halves": iotest.HalfReader,
	} {
		for limit, want := range map[int][]byte{30000: conversation(cut.Value()), len(in): in} {
			got, err := io.ReadAll(memlimit.NewRowReader(split(bytes.NewReader(in)), limit))
			if err != nil || !bytes.Equal(got, want) {
				t.Errorf("%s, limit %d: %d bytes, %v; want %d", name, limit, len(got), err, len(want))
			}
		}
	}
	if got := memlimit.ParseCut(cut.Value()); !memlimit.IsCut(cut.Value()) || memlimit.IsCut(huge) ||
		got.Size != cut.Size || got.SHA256 != cut.SHA256 || !bytes.Equal(got.Prefix, cut.Prefix) {
		t.Errorf("a cut value reads as %d bytes with hash %x", got.Size, got.SHA256)
	}
}

func TestAHugeRowThatEndsEarlyIsAnError(t *testing.T) {
	in := conversation(make([]byte, 60000))
	got, err := io.ReadAll(memlimit.NewRowReader(bytes.NewReader(in[:40000]), 30000))
	if first := message('D', []byte{0, 1}, value([]byte("id"))); !errors.Is(err, io.ErrUnexpectedEOF) || !bytes.Equal(got, first) {
		t.Errorf("read %d bytes, %v", len(got), err)
	}
}

func TestAStreamedRowKeepsItsTransactionID(t *testing.T) {
	streamed := func(v []byte) []byte {
		xlog := append([]byte{'w'}, make([]byte, 24)...)
		return slices.Concat(
			message('d', xlog, []byte("Ixid.Noi.N\x00\x01t"), value(v)),
			message('d', xlog, []byte("Mxid.\x01lsn\x00\x00\x00\x00\x00prefix\x00"), value(v)))
	}
	huge := make([]byte, 60000)
	r := memlimit.NewRowReader(bytes.NewReader(streamed(huge)), 30000)
	r.InBlock = func() bool { return true }
	cut := memlimit.Cut{Prefix: huge[:4096], Size: len(huge), SHA256: sha256.Sum256(huge)}
	if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, streamed(cut.Value())) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
}
