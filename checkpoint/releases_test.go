package checkpoint

import (
	"encoding/json"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

// The samples were written by the released binaries, at a kill. TestThisBuildFinishesWhatAnEarlierReleaseBegan saves
// them with -save-checkpoints. Those of f591c429 are the golden files of its encoder.
func TestRecordsOfEachReleaseOpenWhole(t *testing.T) {
	for release, version := range map[string]string{
		"9371723": "1.0", "c560d6f": "1.1", "028d2fd": "1.2", "cb94ced": "1.2", "37ab1bd": "1.3",
		"ffab0f3f": "1.5", "f591c429": "1.6", "bf90e6de": "1.10", "b36240be": "1.11", "8640c192": "1.12",
		"89b50406": "1.13",
	} {
		files, err := filepath.Glob("testdata/releases/" + release + "-*.json")
		if err != nil || len(files) < 2 {
			t.Fatalf("samples of %s: %v, error %v", release, files, err)
		}
		for _, file := range files {
			t.Run(filepath.Base(file), func(t *testing.T) {
				stored := read(t, strings.TrimPrefix(file, "testdata/"))
				want, got := fieldsOf(t, stored), fieldsOf(t, reencode(t, file, stored))
				if want["version"] != version {
					t.Errorf("the sample has version %v, want %s", want["version"], version)
				}
				delete(want, "version")
				for name, value := range want {
					if !reflect.DeepEqual(got[name], value) {
						t.Errorf("%s is %v after decoding and encoding, want %v", name, got[name], value)
					}
				}
			})
		}
	}
}

// reencode decodes a record and encodes it again.
func reencode(t *testing.T, file string, stored []byte) []byte {
	t.Helper()
	if strings.HasSuffix(file, KeyState+".json") {
		var c Checkpoint
		if err := DecodeState(stored, &c); err != nil {
			t.Fatal(err)
		}
		return EncodeState(nil, &c)
	}
	c, state, delta, err := DecodePosition(stored)
	if err != nil {
		t.Fatal(err)
	}
	return EncodePosition(nil, &c, state, &delta)
}

func fieldsOf(t *testing.T, record []byte) (fields map[string]any) {
	t.Helper()
	if err := json.Unmarshal(record, &fields); err != nil {
		t.Fatal(err)
	}
	return fields
}
