//go:build migrations

package migrations

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

type table struct {
	Name, SQL string
	Keyed     bool
	// Plain has the columns whose JSON is the same in PostgreSQL and in records. Only verify compares the others.
	Plain []string
}

const tablesSQL = `
SELECT n.nspname || '.' || c.relname, CASE c.relkind WHEN 'r' THEN 'ONLY ' ELSE '' END || t,
       EXISTS (SELECT FROM pg_index WHERE indrelid = t AND indisprimary),
       ARRAY(SELECT attname::text FROM pg_attribute JOIN pg_type y ON y.oid = atttypid WHERE attrelid = t AND attnum > 0
                AND (typname IN ('int2', 'int4', 'int8', 'text', 'varchar', 'uuid', 'bool') OR typtype = 'e'))
  FROM pg_temp.tables() t JOIN pg_class c ON c.oid = t JOIN pg_namespace n ON n.oid = c.relnamespace`

type status struct {
	Captured map[string]int64
	Details  json.RawMessage
}

func (a *application) status(p *harness.Proc) (s status) {
	if !p.Running() {
		a.t.Fatal("walrelay has ended")
	}
	_, body := p.Admin().Get("/status")
	must(a.t, json.Unmarshal([]byte(body), &s))
	return s
}

// compare requires that each table with a key equals its topic. Any other may also be named in the status instead.
func (a *application) compare(p *harness.Proc) {
	found, _ := a.rows.Query(a.t.Context(), tablesSQL) // CollectRows returns the error
	tables, err := pgx.CollectRows(found, pgx.RowToStructByPos[table])
	must(a.t, err)
	var pending string
	defer func() {
		if a.t.Failed() {
			a.t.Logf("after %d migrations: %s\nstatus: %s", a.writes, pending, a.status(p).Details)
		}
	}()
	results := map[string]verdict{}
	harness.WaitFor(a.t, "verify to find the tables equal", timeout, func() (bool, error) {
		pending = a.verify(p, tables, results)
		return pending == "", nil
	})
	rows := 0
	for _, t := range tables {
		if r := results[t.Name]; t.Keyed && r.Rows+r.Records > 0 {
			rows += a.fold(t, r.Topic)
		}
	}
	a.t.Logf("after %d migrations: %d tables, %d verified, %d rows folded", a.writes, len(tables), len(results), rows)
}

// verdict is what verify reports about a table.
type verdict struct {
	Table, Topic, Refused, Incomplete string
	Rows, Records                     int
	Found                             json.RawMessage
}

// verify adds the tables that walrelay verify finds equal to results. It returns what is wrong with another, if any.
func (a *application) verify(p *harness.Proc, tables []table, results map[string]verdict) (problem string) {
	s := a.status(p)
	var flags []string
	for _, t := range tables {
		_, done := results[t.Name]
		_, captured := s.Captured[t.Name]
		switch {
		case done, !t.Keyed && bytes.Contains(s.Details, []byte(t.Name)):
		case !captured:
			return t.Name + " is not captured"
		default:
			flags = append(flags, "--table", t.Name)
		}
	}
	if flags == nil {
		return ""
	}
	v := harness.Start(a.t, nil, append([]string{"verify", "-c", p.ConfigFile, "-o", "json"}, flags...)...)
	v.Wait(timeout)
	var report struct{ Tables []verdict }
	if err := json.Unmarshal([]byte(v.Stdout()), &report); err != nil || len(report.Tables) == 0 {
		return v.Stderr() // a table was replaced, and is not published yet
	}
	for _, r := range report.Tables {
		if why := r.Refused + r.Incomplete + string(r.Found); why != "" {
			problem = r.Table + ": " + why
		} else {
			results[r.Table] = r
		}
	}
	return problem
}

type row map[string]any

func (a *application) decode(text []byte, into any) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	must(a.t, d.Decode(into))
}

// fold applies a topic's records as a consumer does, without any code of the product, and compares the result with the
// table. It returns the number of rows.
func (a *application) fold(t table, topic string) int {
	live := map[string]row{}
	for _, r := range a.Kafka.Committed(a.t, topic) {
		var change struct {
			Op    string
			After row
		}
		if r.Value != nil {
			a.decode(r.Value, &change)
		}
		switch {
		case change.Op == "t":
			clear(live)
		case r.Key == nil: // written between two primary keys; a repair has sent the row again
		case change.After == nil:
			delete(live, string(r.Key))
		default:
			live[string(r.Key)] = change.After
		}
	}
	// An older record lacks a column that was added or renamed since.
	columns := slices.Clone(t.Plain)
	for _, r := range live {
		columns = slices.DeleteFunc(columns, func(name string) bool { _, has := r[name]; return !has })
	}
	var stored []row
	a.decode([]byte(a.PG.Value("SELECT coalesce(json_agg(r.*), '[]')::text FROM "+t.SQL+" r")), &stored)
	if diff := cmp.Diff(project(stored, columns), project(slices.Collect(maps.Values(live)), columns)); diff != "" {
		a.t.Errorf("verify finds %s equal, but (-table +topic):\n%s", t.Name, diff)
	}
	return len(stored)
}

func project(rows []row, columns []string) (lines []string) {
	for _, r := range rows {
		var line strings.Builder
		for _, name := range columns {
			fmt.Fprintf(&line, "%s=%v ", name, r[name])
		}
		lines = append(lines, line.String())
	}
	slices.Sort(lines)
	return lines
}
