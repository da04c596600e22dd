package migrate

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/walrelay/walrelay/internal/config"
)

// A standalone worker's offsets file is a HashMap<byte[], byte[]> in Java's serialization format.
const (
	javaMap = "\xac\xed\x00\x05sr\x00\x11java.util.HashMap\x05\x07\xda\xc1\xc3\x16\x60\xd1\x03\x00\x02" +
		"F\x00\x0aloadFactorI\x00\x09thresholdxp"
	javaMapFields  = 18 // bytes for load factor, threshold, capacity and size
	javaFirstArray = "ur\x00\x02[B\xac\xf3\x17\xf8\x06\x08\x54\xe0\x02\x00\x00xp"
	javaNextArray  = "uq\x00\x7e\x00\x02"
	javaNull       = 'p'
	javaEnd        = "x"
)

// loadFile reads a standalone worker's file, or a saved response of the REST API.
func (s Offsets) loadFile(path string) (map[string]entry, error) {
	data, err := config.ReadRawFile(path, config.LargeFile)
	if err != nil {
		return nil, err
	}
	var all restOffsets
	notJSON := json.Unmarshal(config.DecodeText(data), &all)
	if notJSON == nil {
		return s.restEntries(all, func(_ context.Context, body []byte) error { return replaceFile(path, body) }), nil
	}
	arrays, ok := javaArrays(data)
	if !ok && bytes.Contains(config.DecodeText(data), []byte(`"offsets"`)) {
		return nil, fmt.Errorf("%s is not valid JSON: %w; save the response to GET /connectors/NAME/offsets as it is",
			path, notJSON)
	}
	if !ok {
		return nil, fmt.Errorf("%s is damaged or is not the worker's offset.storage.file.filename", path)
	}
	found := map[string]entry{}
	for pair := range slices.Chunk(arrays, 2) {
		if key, v := data[pair[0].from:pair[0].to], pair[1]; v.to > 0 && s.owns(key) {
			found[string(key)] = entry{data[v.from:v.to], func(_ context.Context, value []byte) error {
				length := binary.BigEndian.AppendUint32(nil, uint32(len(value)))
				return replaceFile(path, slices.Concat(data[:v.from-len(length)], length, value, data[v.to:]))
			}}
		}
	}
	return found, nil
}

// span locates the contents of an array. It is zero for null.
type span struct{ from, to int }

// javaArrays returns the map's keys and values, alternating.
func javaArrays(data []byte) (arrays []span, ok bool) {
	if !bytes.HasPrefix(data, []byte(javaMap)) {
		return nil, false
	}
	header := javaFirstArray
	for at := len(javaMap) + javaMapFields; at < len(data); {
		switch from := at + len(header) + 4; {
		case string(data[at:]) == javaEnd:
			return arrays, len(arrays)%2 == 0
		case data[at] == javaNull:
			arrays, at = append(arrays, span{}), at+1
		case from <= len(data) && bytes.HasPrefix(data[at:], []byte(header)):
			at = from + int(binary.BigEndian.Uint32(data[from-4:]))
			arrays, header = append(arrays, span{from, at}), javaNextArray
		default:
			return nil, false
		}
	}
	return nil, false
}

// replaceFile keeps the file's mode and owner, because the worker must still be able to write it.
func replaceFile(path string, data []byte) error {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	return writeFile(path, data, func(f *os.File) error {
		owner := info.Sys().(*syscall.Stat_t)
		return errors.Join(f.Chmod(info.Mode()), f.Chown(int(owner.Uid), int(owner.Gid)))
	})
}

// writeFile replaces a file atomically. It is private unless prepare changes that.
func writeFile(path string, data []byte, prepare func(*os.File) error) error {
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.Write(data)
	if err := errors.Join(err, prepare(f), f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}

// Write writes the secrets, and then the configuration.
func (t Translation) Write(file string) error {
	for name, secret := range t.Secrets {
		if err := writeFile(name, []byte(secret), func(*os.File) error { return nil }); err != nil {
			return err
		}
	}
	return writeFile(file, t.YAML, func(f *os.File) error { return f.Chmod(0o644) })
}
