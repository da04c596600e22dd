//go:build year

package year

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
)

// The exit codes of verify that claim no difference.
const (
	exitEqual    = 0
	exitNotKnown = 4
)

// judge ends a month. The application is paused, and nobody helps walrelay.
func (s *shop) judge() {
	keyed := append(s.plainTables(), "visits")
	open := append(slices.Clone(keyed), "products_tags")
	eventually(func() bool {
		s.relay.keepRunning()
		s.warehouse.keepRunning()
		s.events.keepRunning()
		if len(s.eventsBehind()) > 0 {
			return false
		}
		open = slices.DeleteFunc(open, func(table string) bool { return s.compareFollower(table).rows == 0 })
		return len(open) == 0 && s.relay.calm() && s.events.calm()
	})
	for about, n := range s.eventsBehind() {
		s.report.fault(wrongEvents, max(n, -n), "%v lacks %d events", about, n)
	}
	for _, table := range open {
		s.reportRows("the first consumer", table, s.compareFollower(table))
	}
	s.judgeWarehouse(keyed)
	s.judgeNewConsumer(keyed)
	s.judgeVerify(keyed)
	s.relay.judgeMonth()
	s.events.judgeMonth()
	s.warehouse.judgeMonth()
	// A whole table may be read if most of its rows differ.
	if repeated, all := s.report.count(rowsRepeated), s.report.count(rowsRead); 2*repeated > all {
		s.t.Errorf("reads have sent %d rows, of which the topics had %d already", all, repeated)
	}
}

func (s *shop) eventsBehind() map[aggregate]int {
	behind := s.app.committedEvents()
	s.consumer.mu.Lock()
	defer s.consumer.mu.Unlock()
	for about, seq := range s.consumer.events {
		if behind[about] -= seq; behind[about] == 0 {
			delete(behind, about)
		}
	}
	return behind
}

func (s *shop) judgeNewConsumer(tables []string) {
	existing, err := s.kafka.ListTopics(s.t.Context())
	must(s.t, err)
	var topics []string
	for _, table := range tables {
		if existing.Has(s.topic(table)) { // otherwise all its rows count as wrong
			topics = append(topics, s.topic(table))
		}
		if existing.Has(s.warehouseTopic(table)) {
			topics = append(topics, s.warehouseTopic(table))
		}
	}
	rebuilt, loaded := copies{}, warehouse{}
	for _, r := range s.readAnew(topics...) {
		if strings.HasPrefix(r.Topic, s.warehouseTopic("")) {
			must(s.t, loaded.insert(r))
			continue
		}
		c, err := parseChange(r)
		must(s.t, err)
		rebuilt.of(r.Topic).replace(r, c)
	}
	for _, table := range tables {
		s.reportRows("a new consumer", table, s.compare(table, rebuilt[s.topic(table)]))
		s.reportRows("a new warehouse", table, s.compare(table, loaded.rows(s.warehouseTopic(table))))
	}
}

// judgeVerify requires that verify agrees with the consumers. Retention hides only events and rows without a key.
func (s *shop) judgeVerify(keyed []string) {
	args := []string{"verify", "--quiet"}
	for _, table := range keyed {
		args = append(args, "--table", "public."+table)
	}
	code, output := s.relay.command(args...)
	switch right := s.report.count(wrongRows) == 0; {
	case right && code != exitEqual:
		s.report.fault(falseWarnings, 1, "verify exits with %d", code)
		s.t.Log(output)
	case !right && code == exitEqual:
		s.report.fault(missingCalls, 1, "verify says equal")
	}
	for table, c := range map[string]*connector{"outbox": s.events, "products_tags": s.relay} {
		code, output = c.command("verify", "--table", table)
		if code != exitEqual && code != exitNotKnown && s.report.count(wrongEvents) == 0 {
			s.report.fault(falseWarnings, 1, "verify exits with %d:\n%s", code, output)
		}
	}
}

type difference struct {
	rows    int
	example string
}

func (s *shop) reportRows(who, table string, d difference) {
	if d.rows > 0 {
		s.report.fault(wrongRows, d.rows, "%s has %d in %s; %s", who, d.rows, table, d.example)
	}
}

func (s *shop) compareFollower(table string) difference {
	s.consumer.mu.Lock()
	defer s.consumer.mu.Unlock()
	d := s.compare(table, s.consumer.tables[s.topic(table)])
	// The follower keeps large values that a new consumer gets only from a later record.
	if d.rows == 0 && slices.Contains([]string{"documents", "reviews", "shipments"}, table) {
		return s.compare(table, s.consumer.last[s.topic(table)])
	}
	return d
}

// compare lets PostgreSQL load the copy into the table's current columns, as a sink would.
func (s *shop) compare(table string, c tableCopy) difference {
	rows, err := json.Marshal(slices.AppendSeq([]row{}, maps.Values(c)))
	must(s.t, err)
	kept := "true"
	if table == "visits" { // the file says that the rows of a dropped partition stay in the topic
		kept = fmt.Sprintf("day >= date '2027-01-01' + %d", s.keptFrom)
	}
	result := s.PG.Query(fmt.Sprintf(`
		WITH source AS (SELECT to_jsonb(t) - $2::text[] AS r FROM %s t),
		     copied AS (SELECT to_jsonb(t) - $2::text[] AS r FROM jsonb_populate_recordset(NULL::%[1]s, $1) t WHERE %s),
		     missing AS (TABLE source EXCEPT ALL TABLE copied),
		     extra AS (TABLE copied EXCEPT ALL TABLE source)
		SELECT greatest((SELECT count(*) FROM missing), (SELECT count(*) FROM extra)),
		       (SELECT min(r::text) FROM missing), (SELECT min(r::text) FROM extra)`,
		pgx.Identifier{table}.Sanitize(), kept), rows, "{password_hash,totp_secret}")[0]
	n, err := strconv.Atoi(result[0])
	must(s.t, err)
	return difference{n, fmt.Sprintf("missing: %.250s, extra: %.250s", result[1], result[2])}
}

// proveAudit requires that the audit finds every table with a key equal at the end of the year.
func (s *shop) proveAudit(c *connector, since time.Time) {
	unproved := append(s.plainTables(), "visits")
	eventually(func() bool {
		for _, a := range c.lastStatus().Audit {
			if a.Equal.After(since) {
				unproved = slices.DeleteFunc(unproved, func(table string) bool { return "public."+table == a.Table })
			}
		}
		return len(unproved) == 0
	})
	if len(unproved) > 0 {
		s.t.Errorf("the audit has not proved %v: %+v", unproved, c.lastStatus().Audit)
	}
	c.judgeMonth()
}
