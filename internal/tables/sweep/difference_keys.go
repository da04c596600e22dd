package sweep

import (
	"slices"

	"github.com/walrelay/walrelay/internal/kafka/fold"
)

// keysPerRead is well below the number of keys at which the Merger reads a whole table instead.
const keysPerRead = 2000

// KeyList is a compact list of the values of keys. Each value is in the form of fold.AppendBytes.
type KeyList []byte

// Add appends keys.
func (k *KeyList) Add(keys [][]string) {
	for _, text := range slices.Concat(keys...) {
		*k = fold.AppendBytes(*k, []byte(text))
	}
}

// Take removes as many keys of a width as one read can have, and returns them.
func (k *KeyList) Take(columns int) (keys [][]string) {
	const maxBytes = 1 << 20
	for before := len(*k); len(*k) > 0 && len(keys) < keysPerRead && before-len(*k) < maxBytes; {
		key := make([]string, columns)
		for i := range key {
			var text []byte
			text, *k = fold.CutBytes(*k)
			key[i] = string(text)
		}
		keys = append(keys, key)
	}
	return keys
}
