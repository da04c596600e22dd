package checkpoint

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// The samples were written by the released binaries, at a kill. TestThisBuildFinishesWhatAnEarlierReleaseBegan saves
// them with -save-checkpoints. Those named full are the golden files of a release's encoder.
func TestRecordsOfEachReleaseOpenWhole(t *testing.T) {
	for release, version := range map[string]string{
		"9371723": "1.0", "c560d6f": "1.1", "028d2fd": "1.2", "cb94ced": "1.2", "37ab1bd": "1.3", "3386b598": "1.4",
		"ffab0f3f": "1.5", "f591c429": "1.6", "39fdf7fb": "1.7", "b37b40c7": "1.8", "e8c2b1b5": "1.9",
		"bf90e6de": "1.10", "b36240be": "1.11", "8640c192": "1.12", "89b50406": "1.13", "852601e0": "1.14",
		"b6d35ac8": "2.0",
	} {
		files, err := filepath.Glob("testdata/releases/" + release + "-*.json")
		if err != nil || len(files) < 2 {
			t.Fatalf("samples of %s: %v, error %v", release, files, err)
		}
		for _, file := range files {
			t.Run(filepath.Base(file), func(t *testing.T) {
				stored := read(t, strings.TrimPrefix(file, "testdata/"))
				got := fieldsOf(t, reencode(t, file, stored))
				if strings.HasPrefix(version, "1.") {
					stored = []byte(migrated.Replace(string(stored)))
				}
				want := fieldsOf(t, stored)
				if want["version"] != version {
					t.Errorf("the sample has version %v, want %s", want["version"], version)
				}
				delete(want, "version")
				for name, value := range want {
					if diff := cmp.Diff(value, got[name]); diff != "" {
						t.Errorf("%s differs after decoding and encoding (-want +got):\n%s", name, diff)
					}
				}
			})
		}
	}
}

// migrated has all that format 2.0 stores differently than the samples of format 1.
var migrated = strings.NewReplacer(
	`needs-format-1.13:`, ``,
	`needs-format-1.14:`, ``,
	`,"stale":true`, ``, // each of these members has marks
	// f591c429-full has a key without entries, and a due re-read.
	`"key":[{"base64":"/w=="}],"left"`, `"wrote":{"oid":4294967295,"key":[{"base64":"/w=="}]},"left"`,
	`"reread":"its rows were rewritten by ALTER TABLE",`, ``,
	`"text":"rows are missing","repairing":true}`, `"text":"rows are missing","repairing":true},{"reason":"missed",`+
		`"text":"the stream may have missed changes of My Schema.\"é: its rows were rewritten by ALTER TABLE; `+
		`repair with: walrelay snapshot -c FILE --table 'My Schema.\"é' --replace"}`,
)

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
