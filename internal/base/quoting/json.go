package quoting

import (
	"bytes"
	"encoding/json"
)

// ScalarText returns the text of a valid JSON scalar, or nil for null.
func ScalarText(v []byte) []byte {
	switch {
	case v[0] == 'n':
		return nil
	case v[0] != '"':
		return v
	case bytes.IndexByte(v, '\\') < 0:
		return v[1 : len(v)-1]
	}
	var text string
	_ = json.Unmarshal(v, &text) // v is valid
	return []byte(text)
}

// AppendPartitionValue appends a JSON scalar to the bytes whose hash chooses a record's partition. index is the place
// of its column in partition-by. The result must never change, or keys would move to other partitions.
func AppendPartitionValue(hashed []byte, index int, value []byte) []byte {
	if index > 0 {
		hashed = append(hashed, 0) // text has no zero bytes
	}
	return append(hashed, ScalarText(value)...)
}
