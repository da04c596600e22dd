package config

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// The code in textfile*.go reads the files that users give to walrelay. Editors and PowerShell add byte order marks and
// write UTF-16, and a wrong path may name something endless.

// Limits for ReadTextFile and ReadRawFile, in bytes.
const (
	SmallFile = 1 << 20  // a secret
	Medium    = 2 << 20  // Debezium's options; by default, Kafka Connect stores at most 1 MiB for a connector
	LargeFile = 16 << 20 // a configuration, a migration or certificates
)

// ErrNotUTF8 is ReadTextFile's error for a file in another encoding. Such a file would be misread: a changed name hides
// no column, and UTF-16 without a byte order mark has no recognizable word.
var ErrNotUTF8 = errors.New("is not UTF-8 text; save the file as UTF-8")

// ReadTextFile returns the text of a file, as DecodeText does. It refuses what is not UTF-8 afterwards.
func ReadTextFile(path string, limit int64) ([]byte, error) {
	data, err := ReadRawFile(path, limit)
	if err != nil {
		return nil, err
	}
	text := DecodeText(data)
	if line := InvalidLine(text); line > 0 {
		return nil, fmt.Errorf("line %d of %s %w", line, path, ErrNotUTF8)
	}
	return text, nil
}

// ReadRawFile returns the bytes of a file. It stops reading at limit. The error is a *fs.PathError.
func ReadRawFile(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // nothing was written
	data, err := io.ReadAll(io.LimitReader(f, limit+1))
	if int64(len(data)) > limit {
		return nil, &fs.PathError{Op: "read", Path: path, Err: fmt.Errorf("it is larger than %dMiB", limit>>20)}
	}
	return data, err
}

// DecodeText removes a leading byte order mark, and converts the text to UTF-8 if the mark is that of UTF-16. It keeps
// all other bytes.
func DecodeText(data []byte) []byte {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), data) // cannot fail: bad UTF-16 becomes U+FFFD
	return text
}

// InvalidLine returns the number of the first line that is not UTF-8 text, or 0.
func InvalidLine(text []byte) int {
	n := 0
	for line := range bytes.Lines(text) {
		if n++; !utf8.Valid(line) || bytes.IndexByte(line, 0) >= 0 {
			return n
		}
	}
	return 0
}

// maxYAMLMarks limits CheckYAML. A file that lists 10,000 tables with 30 columns each has about half as many.
const maxYAMLMarks = 750_000

// yamlMarks are the characters that begin a value or a comment. Each stands for at most two nodes.
const yamlMarks = ",:-?[{#"

// CheckYAML returns an error if parsing a text could take too much memory. The parser has no limit of its own, and
// needs over 150 bytes for a value that takes two in the text. So the size of the text alone is no measure.
func CheckYAML(text []byte) error {
	if len(text) > LargeFile {
		return fmt.Errorf("the file is larger than %dMiB", LargeFile>>20)
	}
	marks := 0
	for _, mark := range []byte(yamlMarks) {
		marks += bytes.Count(text, []byte{mark})
	}
	if marks > maxYAMLMarks {
		return fmt.Errorf("the file has too many values: over %d of the characters %s", maxYAMLMarks, yamlMarks)
	}
	return nil
}
