package e2e

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// object is a JSON object; numbers in it are json.Number.
type object = map[string]any

// debeziumPrefix is the topic prefix of both connectors. It is part of a key's schema, so it affects the partition.
const debeziumPrefix = "app"

// rawRecord is a line of a capture. An empty key or value is null.
type rawRecord struct {
	Topic      string
	Partition  int32
	Key, Value string
	Headers    [][2]string
}

// captured is a record that is parsed for comparison.
type captured struct {
	Partition int32
	Key       any
	Value     any
	Headers   [][2]any
	// KeyText is the key byte for byte: partition and compaction go by its bytes.
	KeyText string
}

// debeziumCapture is a Debezium run and our configuration that produces the same records.
type debeziumCapture struct {
	file       string
	partitions int
	properties map[string]string // of Debezium, beyond its defaults
	debezium   yamlMap
	format     yamlMap
	// differ edits what Debezium sent into what we send: each entry is a difference that
	// docs/reference/debezium-differences.md lists.
	differ []difference
	major  int // of the PostgreSQL that ours are of
}

// difference changes a row, before or after, of a table.
type difference struct {
	table string // as in source.schema and source.table
	row   func(r *debeziumRow)
}

// debeziumRow is a row of a captured record.
type debeziumRow struct {
	op, side string
	columns  object
}

// put sets columns to the database values that Debezium omits. NULLs in a key-only row stay NULL.
func (r *debeziumRow) put(values map[string]object) {
	for column, byID := range values {
		r.columns[column] = byID[fmt.Sprint(r.columns["id"])]
	}
}

// replace sets a column that has the value was to the value is.
func (r *debeziumRow) replace(column string, was, is any) {
	if value, there := r.columns[column]; there && fmt.Sprint(value) == fmt.Sprint(was) {
		r.columns[column] = is
	}
}

// rowsByID returns the same value for a row of rows.sql and its copy in changes.sql, whose id is 100 higher.
func rowsByID(values ...any) object {
	o := object{}
	for i, v := range values {
		o[fmt.Sprint(i+1)], o[fmt.Sprint(i+101)] = v, v
	}
	return o
}

// The differences that do not depend on Debezium's options.
var debeziumDiffers = []difference{
	// Types that Debezium drops.
	{"public.nets", func(r *debeziumRow) {
		r.put(map[string]object{"lsn": rowsByID("0/16B3748", nil), "x8": rowsByID("771", nil)})
	}},
	{"public.ranges", func(r *debeziumRow) {
		r.put(map[string]object{"mr": rowsByID("{[1,3),[5,7)}", "{}")})
	}},
	{"public.comps", func(r *debeziumRow) {
		r.put(map[string]object{
			"a":  rowsByID(object{"street": `Main "St", 1`, "no": json.Number("5")}, nil),
			"aa": rowsByID([]any{object{"street": "x", "no": json.Number("1")}, nil, object{"street": nil, "no": json.Number("2")}}, nil),
		})
	}},
	// A name is null in its stream.
	{"public.texts", func(r *debeziumRow) {
		if r.side == "after" {
			r.put(map[string]object{"nm": rowsByID("name", "", nil, "n")})
		}
	}},
	// Arrays of two dimensions lose their elements.
	{"public.arrays", func(r *debeziumRow) {
		one, two, three, four := json.Number("1"), json.Number("2"), json.Number("3"), json.Number("4")
		r.replace("i2", "[<nil> <nil>]", []any{[]any{one, two}, []any{three, four}})
	}},
	// Values of an old row that are not in the WAL, where the column is NOT NULL or has a
	// default.
	{"public.nums", func(r *debeziumRow) {
		if r.side == "before" {
			r.columns["s"] = nil
		}
	}},
	{"public.idx_ident", func(r *debeziumRow) {
		if r.side == "before" {
			r.columns["id"] = nil
		}
	}},
	{"public.defs", func(r *debeziumRow) {
		if r.side == "before" {
			for column := range r.columns {
				if column != "id" {
					r.columns[column] = nil
				}
			}
		}
	}},
	// Defaults in place of NULL.
	{"public.defs", func(r *debeziumRow) {
		if id := fmt.Sprint(r.columns["id"]); id == "1" || id == "101" {
			for _, column := range []string{"a", "t", "c", "n"} {
				r.columns[column] = nil
			}
		}
	}},
	{"public.ddl", func(r *debeziumRow) {
		if id := fmt.Sprint(r.columns["id"]); id == "5" || id == "6" {
			r.columns["c"] = nil
		}
	}},
}

// A numeric(5,-2) has a scale of -2, not of 2046.
var preciseDiffers = difference{"public.nums", func(r *debeziumRow) {
	if r.side == "before" {
		return
	}
	r.put(map[string]object{"nneg": rowsByID("ew==", "/w==", "AA==", nil, "AQ==", "AQ==")})
	id := fmt.Sprint(r.columns["id"])
	if id == "201" {
		r.columns["nneg"] = "/w=="
	}
}}

// generatedColumn is the difference of comps.g, which pgoutput sends from PostgreSQL 18
// on and which Debezium, here on 17, has in its snapshot only.
func generatedColumn(major int) difference {
	return difference{"public.comps", func(r *debeziumRow) {
		id, _ := r.columns["id"].(json.Number).Int64()
		delete(r.columns, "g")
		if major >= 18 {
			r.columns["g"] = json.Number(fmt.Sprint(2 * id))
		}
	}}
}

// hasNegativeScales reports whether a numeric can have a negative scale.
func hasNegativeScales(major int) bool { return major >= 15 }

// negativeScale is the difference of nums.nneg, whose scale is 0 before PostgreSQL 15.
func negativeScale(major int) difference {
	return difference{"public.nums", func(r *debeziumRow) {
		if !hasNegativeScales(major) {
			unscaled := map[string]string{"ew==": "MAw=", "/w==": "nA==", "AQ==": "ZA=="} // times 100
			if wide, there := unscaled[fmt.Sprint(r.columns["nneg"])]; there {
				r.columns["nneg"] = wide
			}
		}
	}}
}

// paddedLSN is how PostgreSQL 19 prints a pg_lsn. The captures are from an earlier release.
func paddedLSN(major int) difference {
	return difference{"public.nets", func(r *debeziumRow) {
		if major >= 19 {
			r.replace("lsn", "0/16B3748", "0/016B3748")
		}
	}}
}

var debeziumCaptures = []debeziumCapture{
	{file: "default", partitions: 3, differ: []difference{preciseDiffers}},
	{
		file: "schemas", partitions: 3,
		properties: map[string]string{
			"key.converter": "org.apache.kafka.connect.json.JsonConverter", "key.converter.schemas.enable": "true",
			"value.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter.schemas.enable": "true",
		},
		debezium: yamlMap{"schemas-enable": true},
		differ:   []difference{preciseDiffers},
	},
	{
		file: "strings", partitions: 1,
		properties: map[string]string{
			"decimal.handling.mode": "string", "time.precision.mode": "isostring", "interval.handling.mode": "string",
			"publish.via.partition.root": "true", "skipped.operations": "none", "extended.headers.enabled": "false",
		},
		debezium: yamlMap{
			"decimal-handling": "string", "time-precision": "isostring", "interval-handling": "string",
			"truncates": "ordered", "context-headers": false,
		},
		differ: []difference{
			{"public.nums", func(r *debeziumRow) {
				if text, ok := r.columns["nneg"].(string); ok {
					r.columns["nneg"], _, _ = strings.Cut(text, ".")
				}
			}},
			// 24:00 becomes 00:00.
			{"public.times", func(r *debeziumRow) {
				if id := fmt.Sprint(r.columns["id"]); id == "2" || id == "102" {
					r.replace("t", "00:00:00Z", "24:00:00Z")
				}
			}},
		},
	},
	{
		file: "microhex", partitions: 2,
		properties: map[string]string{
			"time.precision.mode": "connect", "decimal.handling.mode": "double", "binary.handling.mode": "hex",
			"hstore.handling.mode": "map", "tombstones.on.delete": "false",
		},
		debezium: yamlMap{"time-precision": "connect", "decimal-handling": "double", "binary-handling": "hex", "hstore-handling": "map"},
		format:   yamlMap{"tombstones": false},
	},
}

// Our records are those that Debezium sent for the same statements, from snapshot and stream. Topic, partition, key
// bytes and order must be equal. Values and headers are compared as parsed JSON, except for the differences above and
// what depends on the run.
func TestRecordsAreThoseOfDebezium(t *testing.T) {
	t.Parallel()
	harness.EachMajor(t, func(t *testing.T, major int) {
		for _, capture := range debeziumCaptures {
			t.Run(capture.file, func(t *testing.T) {
				capture.major = major
				capture.compare(t, capture.load(t), capture.runWalrelay(t, newDebeziumWorkload(t, capturedSeed)))
			})
		}
	})
}

func (d debeziumCapture) runWalrelay(t *testing.T, workload debeziumWorkload) []rawRecord {
	c := newScenarioOn(t, harness.Postgres(t, harness.Major(d.major)), harness.Kafka(t, harness.OwnKafka()))
	c.disableLookups()
	c.set(yamlMap{
		"source": yamlMap{
			"messages": []string{"pre"}, "keyless": "inserts", "keys": yamlMap{"public.named_key": []string{"b", "a"}},
		},
		"snapshot": yamlMap{"mode": "initial"},
		"topics":   yamlMap{"prefix": debeziumPrefix, "partitions": d.partitions},
		"format":   yamlMap{"types": "debezium", "debezium": d.debezium},
	}).set(yamlMap{"format": d.format})
	if !hasNegativeScales(d.major) {
		workload.setup = strings.Replace(workload.setup, "numeric(5,-2)", "numeric(5)", 1)
	}
	conn := c.session()
	c.exec(conn, workload.setup)
	c.catchUp()
	for _, statement := range workload.changes {
		c.exec(conn, statement)
	}
	c.set(yamlMap{"snapshot": yamlMap{"mode": "never"}}) // or an ALTER TABLE that rewrites has the table read again
	c.catchUp()
	return d.withoutSweeps(t, rawRecords(t, c.kafka))
}

// withoutSweeps removes the deletes that replace the workload's truncates, for which Debezium sends nothing.
func (d debeziumCapture) withoutSweeps(t *testing.T, records []rawRecord) []rawRecord {
	swept := map[string]bool{}
	records = slices.DeleteFunc(records, func(r rawRecord) bool {
		if !slices.Contains(r.Headers, [2]string{"repair", "truncate"}) {
			return false
		}
		swept[strings.TrimPrefix(r.Topic, debeziumPrefix+".public.")] = true
		return true
	})
	want := []string{"comp_key", "nets", "parted"}
	if d.debezium["truncates"] != nil {
		want = nil
	}
	if got := slices.Sorted(maps.Keys(swept)); !slices.Equal(got, want) {
		t.Errorf("tables with deletes for a truncate: %v, want %v", got, want)
	}
	return records
}

func (d debeziumCapture) compare(t *testing.T, theirs, ours []rawRecord) {
	d.differ = slices.Concat(debeziumDiffers, d.differ, []difference{
		generatedColumn(d.major), negativeScale(d.major), paddedLSN(d.major),
	})
	want, got := d.byTable(t, theirs), d.byTable(t, ours)
	tables := slices.Sorted(maps.Keys(want))
	if diff := cmp.Diff(tables, slices.Sorted(maps.Keys(got))); diff != "" || len(tables) < 30 {
		t.Errorf("%d topics (-Debezium +walrelay):\n%s", len(tables), diff)
	}
	for _, table := range tables {
		if len(got[table]) != len(want[table]) {
			t.Errorf("%s: %d records, Debezium has %d", table, len(got[table]), len(want[table]))
			continue
		}
		for i := range want[table] {
			a, b := &want[table][i], &got[table][i]
			ourKeyHeaders(a, table, want[table])
			d.editTheirs(a, table)
			editOurs(t, b, table)
			if !reflect.DeepEqual(a, b) {
				t.Errorf("%s, record %d (-Debezium +walrelay):\n%s", table, i, cmp.Diff(a, b))
			}
		}
	}
}
