package config

import (
	"os"
	"path/filepath"
	"testing"
)

func TestTheFileIsParsedAgainOnlyAfterASecretHasChanged(t *testing.T) {
	path := filepath.Join(t.TempDir(), "password")
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	files, parses := &secretFiles{last: map[string][]byte{}}, 0
	parse := func() (Config, error) {
		parses++
		text, err := files.read(path)
		if string(text) == "invalid" {
			return Config{}, os.ErrInvalid
		}
		return Config{Name: string(text)}, err
	}
	write("first")
	first, err := parse()
	if err != nil {
		t.Fatal(err)
	}
	reread := files.rereader(first, parse)

	for i, step := range []struct {
		secret, want string // want is empty for an error
		parses       int
	}{
		{"first", "first", 1},
		{"", "first", 1}, // in the middle of a rotation
		{"second", "second", 2},
		{"second", "second", 2},
		{"invalid", "", 3},
		{"invalid", "", 4},
		{"third", "third", 5},
	} {
		write(step.secret)
		got, err := reread()
		if got.Name != step.want || (err != nil) != (step.want == "") || parses != step.parses {
			t.Errorf("step %d: got %q and %v after %d parses, want %q after %d", i, got.Name, err, parses, step.want, step.parses)
		}
	}
}
