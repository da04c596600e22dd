package kafka

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// checkLZ4 compresses want, and checks the frame with kgo's decoder. It returns the size of the frame.
func checkLZ4(t *testing.T, want []byte) int {
	t.Helper()
	// The magic number, independent blocks without checksums, 64 KiB, and the header's checksum (KIP-57).
	header := []byte{0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82}
	frame, codec := lz4Compressor{}.Compress(new(bytes.Buffer), want)
	got, err := kgo.DefaultDecompressor().Decompress(frame, codec)
	if err != nil || !bytes.Equal(got, want) || !bytes.HasPrefix(frame, header) {
		t.Fatalf("%d bytes: got %d bytes, header %.7x, error %v", len(want), len(got), frame, err)
	}
	for rest := frame[len(header):]; len(rest) > 4; {
		field := binary.LittleEndian.Uint32(rest)
		size := field &^ (1 << 31)
		if size > 64<<10 {
			t.Fatalf("%d bytes: a block has %d bytes", len(want), size)
		}
		if size == field {
			checkEndOfBlock(t, rest[4:4+size])
		}
		rest = rest[4+size:]
	}
	return len(frame)
}

// checkEndOfBlock checks two rules that the brokers' decoder enforces, but kgo's does not.
func checkEndOfBlock(t *testing.T, block []byte) {
	t.Helper()
	readLength := func(start byte) int {
		n := int(start)
		for more := start == 15; more; block = block[1:] {
			n, more = n+int(block[0]), block[0] == 255
		}
		return n
	}
	for match := 0; ; {
		token := block[0]
		block = block[1:]
		literals := readLength(token >> 4)
		if literals == len(block) {
			if literals < 5 || match+literals < 12 {
				t.Fatalf("a block ends with a match of %d bytes and %d literals", match, literals)
			}
			return
		}
		block = block[literals+2:]
		match = 4 + readLength(token&15)
	}
}

func TestLZ4FramesAreThoseOfTheJavaClient(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	sizes := []int{1 << 20, 64<<10 - 1, 64 << 10, 64<<10 + 1, 64<<10 + 12, 64<<10 + 13}
	for size := range 600 { // lengths continue in another byte at 15, 270 and 525
		sizes = append(sizes, size+1)
	}
	for _, size := range sizes {
		for _, alphabet := range []int{1, 2, 256} {
			data := make([]byte, size)
			for i := range data {
				data[i] = byte(random.IntN(alphabet))
			}
			checkLZ4(t, data)
			checkLZ4(t, bytes.Repeat(data, 2))
		}
	}
}

func sampleEvents() (events []byte) {
	random := rand.New(rand.NewPCG(1, 1))
	for i := range 2000 {
		events = fmt.Appendf(events, `{"before":null,"after":{"id":%d,"customer":"%016x%016x","amount":"%d.00",`+
			`"address":"Unter den Linden %d, 10117 Berlin"},"op":"c","ts_ms":1767225600000,"source":{"connector":`+
			`"walrelay","name":"shop","db":"shop","schema":"public","table":"orders","lsn":"0/%X","seq":%[1]d}}`,
			i, random.Uint64(), random.Uint64(), random.IntN(1000), i%200, 1<<24+256*i)
	}
	return events
}

func libraryLZ4(t testing.TB) kgo.Compressor {
	t.Helper()
	c, err := kgo.DefaultCompressor(kgo.Lz4Compression())
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestLZ4CompressesEventsAboutAsWellAsTheLibrary(t *testing.T) {
	events := sampleEvents()
	theirs, _ := libraryLZ4(t).Compress(new(bytes.Buffer), events)
	if size := checkLZ4(t, events); size > len(theirs)*11/10 {
		t.Errorf("%d bytes became %d; the library needs %d", len(events), size, len(theirs))
	}
}

func FuzzLZ4(f *testing.F) {
	f.Add(sampleEvents()[:1000], uint16(0))
	f.Add([]byte("abcdefg"), uint16(20000))
	f.Fuzz(func(t *testing.T, data []byte, repeats uint16) {
		if len(data) > 0 {
			checkLZ4(t, bytes.Repeat(data, 1+min(int(repeats), 150_000/len(data))))
		}
	})
}

func BenchmarkLZ4(b *testing.B) {
	events := sampleEvents()
	for name, c := range map[string]kgo.Compressor{"own": lz4Compressor{}, "library": libraryLZ4(b)} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(int64(len(events)))
			var frame bytes.Buffer
			for b.Loop() {
				frame.Reset()
				c.Compress(&frame, events)
			}
			b.ReportMetric(float64(frame.Len())/float64(len(events)), "ratio")
		})
	}
}
