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
