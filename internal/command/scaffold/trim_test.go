package scaffold

import (
	"strings"
	"testing"
)

func TestOversizedRowsAreTrimmedInEveryFileWithTables(t *testing.T) {
	for job, want := range map[string]bool{"": true, ForTables: true, ForEvents: false, ForWarehouse: true} {
		d := Draft{Tables: []string{"public.*"}}
		d.SetJob(job)
		if file := string(d.YAML()); strings.Contains(file, "oversize: trim") != want {
			t.Errorf("the file for %q should trim: %t\n%s", job, want, file)
		}
	}
}
