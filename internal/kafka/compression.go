package kafka

import (
	"bytes"
	"encoding/binary"
	"math/bits"

	"github.com/twmb/franz-go/pkg/kgo"
)

// compressWith returns the producer option for a codec.
func compressWith(codec kgo.CompressionCodec) kgo.Opt {
	if codec == kgo.Lz4Compression() {
		return kgo.WithCompressor(lz4Compressor{})
	}
	return kgo.ProducerBatchCompression(codec, kgo.NoCompression())
}

// These are fixed by "LZ4 Frame Format Description" and "LZ4 Block Format Description".
const (
	// lz4Header is the magic number, "independent blocks without checksums", "64 KiB", and its checksum (KIP-57).
	lz4Header       = "\x04\x22\x4d\x18\x60\x40\x82"
	lz4EndMark      = "\x00\x00\x00\x00"
	lz4BlockSize    = 64 << 10
	lz4SizeField    = 4       // bytes before each block
	lz4Uncompressed = 1 << 31 // a flag in that field

	lz4MinMatch     = 4
	lz4LastLiterals = 5  // a block ends with at least this many literals
	lz4LastMatch    = 12 // a match starts at least this many bytes before the end of its block
	lz4LongLength   = 15 // from this value on, a length continues after the token
)

// lz4HashBits keeps the table of positions in the processor's first-level cache.
const lz4HashBits = 13

// lz4Compressor writes frames as the Java client does: in blocks of 64 KiB, and without a content checksum, because a
// record batch has its own CRC.
//
// Compression is one of the largest costs per row, so this replaces kgo's encoder. See BenchmarkLZ4.
type lz4Compressor struct{}

// Compress implements kgo.Compressor.
func (lz4Compressor) Compress(dst *bytes.Buffer, src []byte, _ ...kgo.CompressFlag) ([]byte, kgo.CompressionCodecType) {
	dst.WriteString(lz4Header)
	for len(src) > 0 {
		block := src[:min(len(src), lz4BlockSize)]
		src = src[len(block):]
		dst.Grow(len(block) + len(block)/128 + 32) // enough for data that does not compress
		out := appendLZ4Block(dst.AvailableBuffer()[:lz4SizeField], block)
		size := uint32(len(out) - lz4SizeField)
		if int(size) >= len(block) {
			out, size = append(out[:lz4SizeField], block...), uint32(len(block))|lz4Uncompressed
		}
		binary.LittleEndian.PutUint32(out, size)
		dst.Write(out)
	}
	dst.WriteString(lz4EndMark)
	return dst.Bytes(), kgo.CodecLz4
}

// appendLZ4Block compresses at most lz4BlockSize bytes. It uses the first match that it finds.
func appendLZ4Block(dst, src []byte) []byte {
	var seen [1 << lz4HashBits]uint16 // the last position of each hash; only a hint, so 0 needs no special case
	done, misses := 0, 0
	for at := 1; at <= len(src)-lz4LastMatch; {
		word := binary.LittleEndian.Uint64(src[at:])
		hash := lz4Hash(word)
		from := int(seen[hash])
		seen[hash] = uint16(at)
		if binary.LittleEndian.Uint32(src[from:]) != uint32(word) {
			at += 1 + misses>>4 // skip faster through data that does not compress
			misses++
			continue
		}
		end := matchEnd(src[:len(src)-lz4LastLiterals], from+lz4MinMatch, at+lz4MinMatch)
		for at > done && from > 0 && src[at-1] == src[from-1] {
			at, from = at-1, from-1
		}
		length := end - at - lz4MinMatch
		dst = appendLZ4Literals(dst, src[done:at], byte(min(length, lz4LongLength)))
		dst = appendLZ4Length(binary.LittleEndian.AppendUint16(dst, uint16(at-from)), length)
		at, done, misses = end, end, 0
	}
	return appendLZ4Literals(dst, src[done:], 0)
}

// lz4Hash hashes the first six bytes of a word. Shorter matches cost more time than they save space.
func lz4Hash(word uint64) uint64 { return word << 16 * 0x9E3779B185EBCA87 >> (64 - lz4HashBits) }

// matchEnd compares src[at:] with the earlier src[from:], and returns the index in src where the match ends.
func matchEnd(src []byte, from, at int) int {
	for ; at+8 <= len(src); at, from = at+8, from+8 {
		if diff := binary.LittleEndian.Uint64(src[at:at+8]) ^ binary.LittleEndian.Uint64(src[from:from+8]); diff != 0 {
			return at + bits.TrailingZeros64(diff)/8
		}
	}
	for at < len(src) && src[at] == src[from] {
		at, from = at+1, from+1
	}
	return at
}

// appendLZ4Literals starts a sequence. match is the lower half of its token.
func appendLZ4Literals(dst, literals []byte, match byte) []byte {
	dst = append(dst, byte(min(len(literals), lz4LongLength))<<4|match)
	return append(appendLZ4Length(dst, len(literals)), literals...)
}

// appendLZ4Length appends the part of a length that does not fit into the token.
func appendLZ4Length(dst []byte, n int) []byte {
	if n < lz4LongLength {
		return dst
	}
	for n -= lz4LongLength; n >= 255; n -= 255 {
		dst = append(dst, 255)
	}
	return append(dst, byte(n))
}
