package deploy

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/spelled"
)

func TestTheFilesThatUsersBeginWithStateOnlyChoices(t *testing.T) {
	read := func(path string) []byte {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	installed := regexp.MustCompile(`src: deploy/(\S+), dst: /etc/walrelay/walrelay.yaml`).FindSubmatch(read("package/nfpm.yaml"))
	for _, path := range []string{string(installed[1]), "compose/walrelay.yaml", "../examples/pytest/production.yaml"} {
		spelled.NoDefaults(t, path, read(path))
	}
	pages, err := filepath.Glob("../docs/guide/*.md")
	if err != nil || len(pages) == 0 {
		t.Fatalf("found no guide: %v", err)
	}
	for _, page := range pages {
		for _, block := range regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllSubmatch(read(page), -1) {
			if isForPrometheus := bytes.Contains(block[1], []byte("scrape_configs")); !isForPrometheus {
				spelled.NoDefaults(t, page, block[1])
			}
		}
	}
}
