package kafka

import (
	"bytes"
	"sync"

	"github.com/pierrec/lz4/v4"
	"github.com/twmb/franz-go/pkg/kgo"
)

// compressWith returns the producer option for a codec.
func compressWith(codec kgo.CompressionCodec) kgo.Opt {
	if codec == kgo.Lz4Compression() {
		return kgo.WithCompressor(new(lz4Compressor))
	}
	return kgo.ProducerBatchCompression(codec, kgo.NoCompression())
}

// lz4Compressor writes frames as the Java client does: in blocks of 64 KiB, and without a content checksum, because a
// record batch has its own CRC. kgo's blocks of 4 MiB are slower, and every writer and reader needs buffers for them.
type lz4Compressor struct{ writers sync.Pool }

// Compress implements kgo.Compressor. After an error, the client sends the batch uncompressed.
func (c *lz4Compressor) Compress(
	dst *bytes.Buffer, src []byte, _ ...kgo.CompressFlag,
) ([]byte, kgo.CompressionCodecType) {
	w, ok := c.writers.Get().(*lz4.Writer)
	if !ok {
		w = lz4.NewWriter(dst)
		if w.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.ChecksumOption(false)) != nil {
			return nil, kgo.CodecError
		}
	}
	w.Reset(dst)
	if _, err := w.Write(src); err != nil || w.Close() != nil {
		return nil, kgo.CodecError
	}
	c.writers.Put(w)
	return dst.Bytes(), kgo.CodecLz4
}
