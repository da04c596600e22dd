package kafka

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestLZ4FramesAreThoseOfTheJavaClient(t *testing.T) {
	// The magic number, independent blocks without checksums, 64 KiB, and the header's checksum (KIP-57).
	header := []byte{0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82}
	var c lz4Compressor // reused, as by the client
	random := rand.New(rand.NewPCG(1, 1))
	for _, size := range []int{1 << 20, 1, 64<<10 - 1, 64 << 10, 64<<10 + 1} {
		for _, alphabet := range []int{2, 256} {
			want := make([]byte, size)
			for i := range want {
				want[i] = byte(random.IntN(alphabet))
			}
			frame, codec := c.Compress(new(bytes.Buffer), want)
			got, err := kgo.DefaultDecompressor().Decompress(frame, codec)
			if err != nil || !bytes.Equal(got, want) || !bytes.HasPrefix(frame, header) {
				t.Errorf("%d bytes of %d values: got %d bytes, header %.7x, error %v", size, alphabet, len(got), frame, err)
			}
		}
	}
}
