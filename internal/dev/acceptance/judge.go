package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/cdctest"
)

// The judge compares the topics with the tables by itself, so that the result does not rest on walrelay verify alone.

// source is what the database has. Each row is its values, joined by spaces.
type source struct {
	rows     map[string][]string // by table, with the columns of copiedColumns
	events   []string            // key, aggregate_seq, id and payload
	unmarked int
}

// copiedColumns returns the columns that each table's records must have.
func copiedColumns() map[string][]string {
	return map[string][]string{"accounts": {"id", "version", "balance"}, "entries": {"account", "version", "amount"}}
}

// judge returns what is wrong with the committed records. After a recovery, an account may skip the gap's versions.
func judge(i id, want source, records []cdctest.Record, recovered bool) error {
	topics := byTopic(records)
	faults := []error{
		judgeEvents(want.events, topics[i.eventTopic()]),
		judgeVersions(topics[i.tableTopic("accounts")], recovered),
	}
	for table, columns := range copiedColumns() {
		faults = append(faults, judgeCopy(table, columns, want.rows[table], topics[i.tableTopic(table)]))
	}
	leaks := func(r cdctest.Record) bool { return bytes.Contains(r.Value, []byte(hiddenValue)) }
	if at := slices.IndexFunc(records, leaks); at >= 0 {
		faults = append(faults, fmt.Errorf("%s has the value of a hidden column", records[at].Where()))
	}
	if want.unmarked > 0 {
		faults = append(faults, fmt.Errorf("%d outbox rows are not marked", want.unmarked))
	}
	return errors.Join(faults...)
}

// byTopic returns each topic's records in the order of partitions and offsets.
func byTopic(records []cdctest.Record) map[string][]cdctest.Record {
	topics := map[string][]cdctest.Record{}
	for _, r := range slices.SortedFunc(slices.Values(records), func(a, b cdctest.Record) int {
		return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Offset, b.Offset))
	}) {
		topics[r.Topic] = append(topics[r.Topic], r)
	}
	return topics
}

// judgeEvents requires each event once, and those of one key in one partition and in order.
func judgeEvents(want []string, records []cdctest.Record) error {
	var got []string
	for _, r := range records {
		got = append(got, strings.Join([]string{string(r.Key), r.Headers["aggregate_seq"], r.Headers["id"], string(r.Value)}, " "))
	}
	if err := compare("events", want, got); err != nil {
		return err
	}
	seen, partitions := map[string]int{}, map[string]int32{}
	for _, r := range records {
		key := string(r.Key)
		if partition, ok := partitions[key]; ok && partition != r.Partition {
			return fmt.Errorf("the events of account %s are in partitions %d and %d", key, partition, r.Partition)
		}
		seen[key]++
		partitions[key] = r.Partition
		if seq := r.Headers["aggregate_seq"]; seq != strconv.Itoa(seen[key]) {
			return fmt.Errorf("%s is out of order: event %s of account %s is at place %d", r.Where(), seq, key, seen[key])
		}
	}
	return nil
}

// judgeVersions requires each change of an account once and in order. A row that was read repeats the current version.
func judgeVersions(records []cdctest.Record, maySkip bool) error {
	last := map[string]int{}
	for _, r := range records {
		e, err := cdctest.ParseEnvelope(r.Value)
		if err != nil {
			return fmt.Errorf("read %s: %w", r.Where(), err)
		}
		version, err := strconv.Atoi(values(e.After, []string{"version"}))
		if err != nil {
			return fmt.Errorf("read the version in %s: %w", r.Where(), err)
		}
		next, known := last[string(r.Key)]
		if !e.Source.Snapshot {
			next++
		}
		switch {
		case !known:
		case version < next:
			return fmt.Errorf("%s repeats a change or is out of order: it has version %d instead of %d", r.Where(), version, next)
		case version > next && !maySkip:
			return fmt.Errorf("a change is lost before %s: it has version %d instead of %d", r.Where(), version, next)
		}
		last[string(r.Key)] = version
	}
	return nil
}

// judgeCopy requires that the last record of each key gives the table.
func judgeCopy(table string, columns, want []string, records []cdctest.Record) error {
	rows := map[string]string{}
	for _, r := range records {
		delete(rows, string(r.Key))
		if r.Value == nil {
			continue
		}
		e, err := cdctest.ParseEnvelope(r.Value)
		if err != nil {
			return fmt.Errorf("read %s: %w", r.Where(), err)
		}
		if e.After != nil {
			rows[string(r.Key)] = values(e.After, columns)
		}
	}
	return compare("rows of "+table, want, slices.Collect(maps.Values(rows)))
}

func values(row cdctest.Object, columns []string) string {
	var list []string
	for _, column := range columns {
		raw, _ := row.Get(column) // a missing column gives an empty value, which differs
		list = append(list, string(raw))
	}
	return strings.Join(list, " ")
}

// judgeReplay requires the live records of the transactions from a commit on, and returns their number.
func judgeReplay(live, replayed []cdctest.Record, from checkpoint.LSN) (int, error) {
	describe := func(r cdctest.Record) string {
		return fmt.Sprintf("partition %d %s %s %s", r.Partition, r.Headers["position"], r.Key, r.Value)
	}
	var want, got []string
	for _, r := range live {
		p, err := r.Position()
		if err != nil {
			return 0, fmt.Errorf("read %s: %w", r.Where(), err)
		}
		if !p.Snapshot && p.Commit >= from {
			want = append(want, describe(r))
		}
	}
	for _, r := range replayed {
		got = append(got, describe(r))
	}
	return len(want), compare("replayed records", want, got)
}

// compare compares two lists in any order.
func compare(what string, want, got []string) error {
	surplus := map[string]int{}
	for _, s := range got {
		surplus[s]++
	}
	for _, s := range want {
		surplus[s]--
	}
	var missing, extra []string
	for s, n := range surplus {
		if n < 0 {
			missing = append(missing, s)
		} else if n > 0 {
			extra = append(extra, s)
		}
	}
	var faults []error
	if missing != nil {
		faults = append(faults, fmt.Errorf("%d of %d %s are missing in Kafka, such as %s", len(missing), len(want), what, slices.Min(missing)))
	}
	if extra != nil {
		faults = append(faults, fmt.Errorf("%d %s are doubled or unexpected in Kafka, such as %s", len(extra), what, slices.Min(extra)))
	}
	return errors.Join(faults...)
}
