package main

import (
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/rogpeppe/go-internal/txtar"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/command/wiring"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/dev/cdctest"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/relay"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/format"
)

// These tests check which records a change becomes; see testdata/records/README.md. They are in this package because
// it turns the configuration into the router's options.

var saveRecordings = flag.Bool("record", false, "make TestRecordsLive rewrite the recordings in testdata/records")

// TestRecords replays the recording of each case. It needs no server.
func TestRecords(t *testing.T) {
	eachRecordCase(t, func(t *testing.T, c *recordCase) { c.check(t, loadRecording(t, c)) })
}

// TestRecordsLive expects the same records from a real server, so a recording cannot hide a change in PostgreSQL.
func TestRecordsLive(t *testing.T) {
	harness.EachMajor(t, func(t *testing.T, major int) {
		eachRecordCase(t, func(t *testing.T, c *recordCase) {
			rec := startRecording(t, c, harness.Postgres(t, harness.Major(major)))
			c.check(t, rec)
			if *saveRecordings {
				rec.save(c)
			}
		})
	})
}

// recordCase is one case file.
type recordCase struct {
	path                        string // without the extension
	yaml, schema, changes, want string
	options                     relay.Options
}

func eachRecordCase(t *testing.T, test func(*testing.T, *recordCase)) {
	paths, err := filepath.Glob("testdata/records/*.txtar")
	if err != nil || len(paths) == 0 {
		t.Fatalf("found %d cases: %v", len(paths), err)
	}
	for _, path := range paths {
		path = strings.TrimSuffix(path, ".txtar")
		t.Run(filepath.Base(path), func(t *testing.T) { test(t, loadRecordCase(t, path)) })
	}
}

func loadRecordCase(t *testing.T, path string) *recordCase {
	archive, err := txtar.ParseFile(path + ".txtar")
	noError(t, err)
	c := &recordCase{path: path}
	sections := map[string]*string{
		"walrelay.yaml": &c.yaml, "schema.sql": &c.schema, "changes.sql": &c.changes, "records": &c.want,
	}
	for _, f := range archive.Files {
		if sections[f.Name] == nil {
			t.Fatalf("unknown section %q", f.Name)
		}
		*sections[f.Name] = string(f.Data)
	}
	env := func(name string) (string, bool) { return "postgres://unused/shop", name == "DSN" }
	cfg, err := config.Parse([]byte(c.yaml), env, nil)
	noError(t, err)
	c.options, err = wiring.Relay(cfg, zerolog.Nop(), nil)
	noError(t, err)
	return c
}

// check decodes and routes all messages, and compares the records with the expected ones.
func (c *recordCase) check(t *testing.T, rec *recording) {
	out := &recordLog{t: t, partitions: c.options.Topics.Partitions, log: cdctest.Log{Partitions: map[string]int32{}}}
	c.route(t, rec, out, out.addBatch)
	if diff := cmp.Diff(contentLines(c.want), contentLines(shortenRuns(out.text.String()))); diff != "" {
		t.Errorf("records (-want +got):\n%s", diff)
	}
	out.validate()
}

// route passes the records of each transaction to deliver.
func (c *recordCase) route(t *testing.T, rec *recording, out *recordLog, deliver func(*router.Batch)) {
	decoder := replication.NewDecoder(0, rec.primaryKey)
	types := &format.Cache{TypeName: decoder.TypeName, Query: rec.queryTypes}
	o := c.options.Router
	o.Database, o.Types, o.TypesAt, o.CatalogXmin = "shop", types.Lookup, types.Current, types.CatalogXmin
	r, err := router.NewRouter(o, out)
	noError(t, err)
	batch := router.NewBatch(router.Limits{Bytes: 1 << 16, Records: 1000})
	for m, ok := rec.nextMessage(); ok; m, ok = rec.nextMessage() {
		ev, err := decoder.Decode(m.lsn, m.data)
		noError(t, err)
		for ; ev != nil; ev = decoder.More() {
			switch ev.Kind {
			case replication.KindBegin:
				out.xid, out.commit = m.xid, checkpoint.LSN(binary.BigEndian.Uint64(m.data[1:]))
			case replication.KindChange:
				checkAccepted(t, o, ev.Change)
				if r.Moved(ev.Change) {
					r.Exclude(ev.Change, batch)
				} else {
					noError(t, r.Route(ev.Change, batch))
				}
			case replication.KindCommit:
				batch.Advance(checkpoint.Position{LSN: ev.LSN}, true)
				deliver(batch)
				batch.Reset()
			}
		}
	}
}

// checkAccepted checks that the router would not refuse the table of a change at startup.
func checkAccepted(t *testing.T, o router.Options, c *replication.Change) {
	if c.Relation == nil {
		return
	}
	r, err := router.NewRouter(o, nil)
	noError(t, err)
	_, err = r.Check(c.Relation, c.Op == replication.OpCreate)
	noError(t, err)
}

// contentLines returns the lines that are neither empty nor comments.
func contentLines(text string) []string {
	return slices.DeleteFunc(strings.Split(text, "\n"), func(line string) bool { return line == "" || line[0] == '#' })
}

// recordLog takes the place of Kafka, and prints records in the notation of the case files.
type recordLog struct {
	t          *testing.T
	partitions int32
	text       strings.Builder
	log        cdctest.Log // the records of tables

	// The current transaction, read without the decoder.
	xid    uint64
	commit checkpoint.LSN
}

// Lookup implements router.Topics. Every topic exists.
func (l *recordLog) Lookup(name string) *router.Topic {
	l.log.Partitions[name] = l.partitions
	return &router.Topic{Name: name, Partitions: l.partitions, MaxMessageBytes: 1 << 20}
}

func (l *recordLog) addBatch(b *router.Batch) {
	for _, r := range b.Prefix() {
		headers := map[string]string{}
		for i, end := r.Headers(); i < end; i++ {
			name, value := b.Header(i)
			headers[name] = string(value)
		}
		key, value := slices.Clone(b.Key(&r)), slices.Clone(b.Value(&r))
		for p, end := r.Partitions(key); p < end; p++ {
			l.add(cdctest.Record{
				Topic: r.Topic().Name, Partition: p, Offset: int64(len(l.log.Records)),
				Key: key, Value: value, Headers: headers, Committed: true,
			})
		}
	}
	b.Counts(func(topic, outcome string, n int) { fmt.Fprintln(&l.text, outcome, n, topic) })
}

func (l *recordLog) add(r cdctest.Record) {
	position, err := r.Position()
	noError(l.t, err)
	if want := fmt.Sprintf("%016X-%010d", uint64(l.commit), position.Seq); r.Headers["position"] != want {
		l.t.Errorf("%s: position %s, want %s", r.Topic, r.Headers["position"], want)
	}
	if table, ok := strings.CutPrefix(r.Topic, "shop.public."); ok {
		l.log.Records = append(l.log.Records, r)
		l.printChange(table, position.Seq, r)
		return
	}
	fmt.Fprintf(&l.text, "%s partition %d key %s\n", r.Topic, r.Partition, dashIfNull(r.Key))
	for _, name := range slices.Sorted(maps.Keys(r.Headers)) {
		if name != "position" {
			fmt.Fprintf(&l.text, "  %s: %s\n", name, r.Headers[name])
		}
	}
	if r.Topic != "shop.dead-letter" { // its value contains an error message, which the router's tests check
		fmt.Fprintf(&l.text, "  %s\n", dashIfNull(r.Value))
	}
}

// printChange prints a record of a table, and checks the fields that differ from run to run.
func (l *recordLog) printChange(table string, seq uint64, r cdctest.Record) {
	if r.Value == nil {
		fmt.Fprintf(&l.text, "%s tombstone %s\n", table, r.Key)
		return
	}
	type source struct {
		Schema, Table string
		Seq           uint64
		TxID          uint64 `json:"tx_id"`
		CommitLSN     string `json:"commit_lsn"`
	}
	var v struct {
		Op            string
		Before, After json.RawMessage
		Source        source
	}
	noError(l.t, json.Unmarshal(r.Value, &v))
	if want := (source{"public", table, seq, l.xid, l.commit.String()}); v.Source != want {
		l.t.Errorf("%s: source %+v, want %+v", r.Topic, v.Source, want)
	}
	fmt.Fprintf(&l.text, "%s %s %d %s %s %s", table, v.Op, seq, dashIfNull(r.Key), v.Before, v.After)
	if r.Key == nil {
		fmt.Fprintf(&l.text, " partition %d", r.Partition)
	}
	l.text.WriteByte('\n')
}

// validate runs the validators of the end-to-end tests.
func (l *recordLog) validate() {
	violations := slices.Concat(
		cdctest.Order(&l.log, cdctest.Layout{Prefix: "shop"}), cdctest.NoDuplicate(&l.log), cdctest.Partition(&l.log))
	if len(violations) > 0 {
		l.t.Error(cdctest.Report(violations, 10))
	}
}

func dashIfNull(b []byte) string {
	if b == nil {
		return "-"
	}
	return string(b)
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
