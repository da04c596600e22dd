package migrate

import (
	"strings"
	"testing"
)

func TestOnlyAnUnknownOptionThatMayChangeDataStopsAMigration(t *testing.T) {
	for options, stops := range map[string]bool{
		"database.server.name=a": false, "database.whitelist=a": false, "_comment=a": false, "include.query=true": false,
		"auto.create=true": false, "table.whitelist=a.b\ntable.include.list=public.users": false,

		"table.blacklist=a.b": true, "truncate.handling.mode=include": true, "driver.options=-c a=b": true,
		"sanitize.field.names=true": true, "columns.exclude.list=a": true, "money.fraction.digits=3": true,
	} {
		tr, err := translate(t, minimal+options, "")
		must(t, err)
		option, _, _ := strings.Cut(options, "=")
		if stopped := unsafeOptions(tr) != nil; stopped != stops || !strings.Contains(string(tr.YAML), option) {
			t.Errorf("%s: %v", option, tr.Differences)
		}
	}
}
