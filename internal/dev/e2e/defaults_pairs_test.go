package e2e

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

// Each setting meets the defaults in the same records: a lookup, a withheld secret, the repair after an added
// column, and compaction. Either erased data leaves the topic, or check warns.
func TestTheDefaultsKeepTheirPromisesBesideOtherSettings(t *testing.T) {
	t.Parallel()
	meetTheDefaults(t, map[string]settingBesideDefaults{
		"nothing": {},
		"avro":    {registry: "avro"},
		"full":    {sql: fullIdentityOfT, warning: "last update"},
	})
}

//test:extended
func TestTheDefaultsKeepTheirPromisesBesideRareSettings(t *testing.T) {
	t.Parallel()
	mask := func(column string) yamlMap {
		return sourceSetting("columns", yamlMap{"public.t": yamlMap{"mask": yamlMap{column: "sha256"}}})
	}
	meetTheDefaults(t, map[string]settingBesideDefaults{
		"skipped deletes":    {config: sourceSetting("skip", []string{"delete"}), warning: "source.skip"},
		"skipped updates":    {config: sourceSetting("skip", []string{"update"}), warning: "source.skip"},
		"row filter":         {config: sourceSetting("rows", yamlMap{"public.t": "id < 10"})},
		"masked key":         {config: mask("id")},
		"masked large value": {config: mask("body"), hidesBody: true},
		"shared topic":       {config: yamlMap{"topics": yamlMap{"shared": "source-in-key"}}},
		"protobuf":           {registry: "protobuf"},
		"full and flat":      {sql: fullIdentityOfT, config: yamlMap{"format": yamlMap{"envelope": false}}},
		"warehouse": {sql: fullIdentityOfT, warning: "format.tombstones",
			config: yamlMap{"format": yamlMap{"envelope": false, "deletes": "rewrite", "tombstones": false}}},
		"header like a stand-in's": {config: yamlMap{"topics": yamlMap{"overrides": yamlMap{
			"public.t": yamlMap{"headers": yamlMap{"walrelay-keyless": "id"}},
		}}}},
	})
}

const fullIdentityOfT = "ALTER TABLE t REPLICA IDENTITY FULL;"

func sourceSetting(key string, value any) yamlMap { return yamlMap{"source": yamlMap{key: value}} }

type settingBesideDefaults struct {
	config                 yamlMap
	sql, registry, warning string
	hidesBody              bool
}

func meetTheDefaults(t *testing.T, variants map[string]settingBesideDefaults) {
	for name, pair := range variants {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newOldRecords(t, "CREATE TABLE t (id int PRIMARY KEY, email text, body text, password text);"+pair.sql+
				"INSERT INTO t SELECT g, CASE WHEN g < 3 THEN 'erased@' END, "+largeNote+", 'hunter2' "+
				"FROM unnest('{1,2,3,14}'::int[]) g")
			c.set(sourceSetting("columns", yamlMap{"public.t": yamlMap{"include": []string{"*", "unit"}}})).set(pair.config)
			if pair.registry != "" {
				c.set(yamlMap{"format": yamlMap{"key": pair.registry, "value": pair.registry}})
				c.setRegistry(yamlMap{"url": fakeRegistry(t).URL()})
			}
			c.catchUp()
			c.pg.Exec("ALTER TABLE t ADD unit text DEFAULT 'in-euros'")
			c.catchUp()
			c.pg.Exec(`DELETE FROM t WHERE id = 1; UPDATE t SET email = NULL WHERE id = 2;
				UPDATE t SET id = 13 WHERE id = 3; UPDATE t SET id = 4 WHERE id = 14`)
			c.catchUp()

			rows := slices.Collect(maps.Values(c.compactedTopic(c.name + ".public.t")))
			_, report, _ := c.command("check")
			_, warning, warns := strings.Cut(report, "compacted topics never remove")
			stays := strings.Contains(strings.Join(rows, ""), "erased@")
			if stays != warns || warns != (pair.warning != "") || !strings.Contains(warning, pair.warning) {
				t.Errorf("erased data stays: %t; check says:\n%s", stays, report)
			}
			if name == "skipped updates" {
				return // its topic is not meant to equal the table
			}
			for _, row := range rows {
				hasBody := len(row) > 6400
				if hasBody == pair.hidesBody || strings.Contains(row, "hunter2") || !strings.Contains(row, "in-euros") {
					t.Errorf("wrong last record of %d bytes: %.300q", len(row), row)
				}
			}
			c.expectOutput("verify", 0)
		})
	}
}
