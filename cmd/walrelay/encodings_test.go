package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Each command reads its files before it connects.
func TestAFileThatIsNotUTF8IsRefused(t *testing.T) {
	write := func(text string) string {
		path := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	config := write("name: shop\nsource: {dsn: host=nowhere..invalid}\nkafka: {brokers: ['nowhere..invalid:1']}\n")
	connector := write("connector.class=PostgresConnector\ntopic.prefix=shop\n")
	for encoding, text := range map[string]string{"Latin-1": "gr\xf6\xdfe", "UTF-16 without a mark": "a\x00b\x00"} {
		file := write(text)
		for _, args := range [][]string{
			{"check", "-c", config, "--migration", file},
			{"migrate", "debezium", "--connector", file},
			{"migrate", "debezium", "--connector", connector, "--worker", file},
		} {
			var stderr strings.Builder
			code := run(t.Context(), args, io.Discard, &stderr)
			want := "line 1 of " + file + " is not UTF-8 text; save the file as UTF-8"
			if code != exitUsage || !strings.Contains(strings.Join(strings.Fields(stderr.String()), " "), want) {
				t.Errorf("%s, %v: exit code %d: %s", encoding, args, code, &stderr)
			}
		}
	}
}
