package format

import (
	"bytes"
	"fmt"
	"testing"
)

func BenchmarkPlainString(b *testing.B) {
	for _, size := range []int{20, 200, 20_000} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			text, dst := bytes.Repeat([]byte("a"), size), make([]byte, 0, size+2)
			b.SetBytes(int64(size))
			for b.Loop() {
				if _, err := AppendString(dst, text); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func TestEachSpecialByteIsFoundAtEachPosition(t *testing.T) {
	for _, filler := range []byte{' ', '!', '#', ']', 0x7f} { // the neighbors of the special ones
		for size := range 75 {
			text := bytes.Repeat([]byte{filler}, size)
			for at := range size {
				for c := range 256 {
					want := size
					if c < 0x20 || c > 0x7f || c == '"' || c == '\\' {
						want = at
					}
					text[at] = byte(c)
					if got := indexSpecial(text); got != want {
						t.Fatalf("indexSpecial(%q) = %d, want %d", text, got, want)
					}
				}
				text[at] = filler
			}
		}
	}
}
