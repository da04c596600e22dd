package memlimit

import (
	"bufio"
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"fmt"
	"io"
	"os"
)

// memory is how much is kept without a file, and the size of a write.
const memory = 64 << 10

// SpoolMemory is how much all spools together may hold if the temporary directory is in memory. The kernel kills a
// process whose files there exceed its memory limit, and the same input would do so after each restart.
const SpoolMemory = 32 << 20

// SpoolLimit returns how many of the wanted bytes the temporary directory may hold.
func SpoolLimit(wanted int64) int64 {
	if wanted > SpoolMemory && inMemory(os.TempDir()) {
		return SpoolMemory
	}
	return wanted
}

// Spool is empty as a zero value. Its file has no name, so a kill leaves nothing behind. The file is encrypted with a
// key that only this process has, because rows include the columns that a connector hides.
type Spool struct {
	buf  []byte
	size int64

	file   *os.File
	key    cipher.Block
	stream cipher.Stream
}

// Size returns the number of bytes written.
func (s *Spool) Size() int64 { return s.size }

// Append adds p. After an error, the Spool may only be closed.
func (s *Spool) Append(p []byte) error {
	s.size += int64(len(p))
	for len(s.buf)+len(p) > memory {
		n := memory - len(s.buf)
		s.buf, p = append(s.buf, p[:n]...), p[n:]
		if err := s.write(); err != nil {
			return err
		}
	}
	s.buf = append(s.buf, p...)
	return nil
}

func (s *Spool) write() (err error) {
	if s.file == nil {
		if s.file, err = os.CreateTemp("", "walrelay-spool-"); err != nil {
			return fmt.Errorf("create a temporary file: %w", err)
		}
		if err := os.Remove(s.file.Name()); err != nil {
			return fmt.Errorf("unlink a temporary file: %w", err)
		}
		key := make([]byte, 16)
		rand.Read(key)
		if s.key, err = aes.NewCipher(key); err != nil {
			return err
		}
		s.stream = s.newStream()
	}
	s.stream.XORKeyStream(s.buf, s.buf)
	if _, err := s.file.Write(s.buf); err != nil {
		return fmt.Errorf("write a temporary file: %w", err)
	}
	s.buf = s.buf[:0]
	return nil
}

// newStream starts at counter 0, which is safe because each file has its own key.
func (s *Spool) newStream() cipher.Stream { return cipher.NewCTR(s.key, make([]byte, aes.BlockSize)) }

// Reader returns all that was written. Do not call Append afterwards.
func (s *Spool) Reader() io.Reader {
	if s.file == nil {
		return bytes.NewReader(s.buf)
	}
	written := cipher.StreamReader{S: s.newStream(), R: io.NewSectionReader(s.file, 0, s.size-int64(len(s.buf)))}
	return bufio.NewReaderSize(io.MultiReader(written, bytes.NewReader(s.buf)), memory)
}

// Close frees the memory and the file, and leaves an empty Spool.
func (s *Spool) Close() {
	if s.file != nil {
		_ = s.file.Close() // its content is no longer needed
	}
	*s = Spool{}
}
