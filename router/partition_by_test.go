package router

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
)

func withTable(table extras.Table) Options {
	o := testOptions()
	o.Overrides = func(string, string) extras.Table { return table }
	return o
}

// The partitions are those of PartitionRouting in Debezium 3.7.1, with partition.topic.num 5.
func TestTheJavaHashGivesDebeziumsPartitions(t *testing.T) {
	for _, tt := range []struct {
		column, value string
		want          int32
	}{
		{"int", "7", 2},
		{"int", "-8", 0},
		{"int", "2147483647", 0},
		{"smallint", "-3", 0},
		{"bigint", "-8", 2},
		{"bigint", "123456789012345", 3},
		{"text", "7", 0},
		{"text", "null", 3},
		{"text", "tenant-ü😀", 1},
		{"uuid", "3fa85f64-5717-4562-b3fc-2c963f66afa6", 3},
	} {
		b, err := routeAlone(t, withTable(extras.Table{PartitionBy: []string{"k"}, JavaPartitions: 5}),
			insertOf(relationOf(t, "t", "k "+tt.column), tt.value))
		if err != nil {
			t.Fatal(err)
		}
		if got, _ := b.records[0].Partitions(nil); got != tt.want {
			t.Errorf("%s %s is in partition %d, want %d", tt.column, tt.value, got, tt.want)
		}
	}
}

func TestColumnsThatCannotBeUsedAreRefusedUntilTheRemedyIsApplied(t *testing.T) {
	rel := relationOf(t, "t", "id timestamp", "v text")
	for _, tt := range []struct {
		what         string
		wrong, right extras.Table
	}{
		{"not in its key", extras.Table{PartitionBy: []string{"v"}}, extras.Table{PartitionBy: []string{"id"}}},
		{"no integer", extras.Table{PartitionBy: []string{"id"}, JavaPartitions: 2}, extras.Table{PartitionBy: []string{"id"}}},
		{"missing", extras.Table{Headers: map[string]string{"h": "w"}}, extras.Table{Headers: map[string]string{"h": "v"}}},
	} {
		_, err := mustRouter(t, withTable(tt.wrong), newFixedTopics()).Check(rel, false)
		if !checkpoint.IsRefusal(err) || !strings.Contains(err.Error(), tt.what) {
			t.Errorf("%+v: %v, want a refusal with %q", tt.wrong, err, tt.what)
		}
		if _, err := mustRouter(t, withTable(tt.right), newFixedTopics()).Check(rel, false); err != nil {
			t.Errorf("%+v: %v", tt.right, err)
		}
	}
}

func TestTheDeletesOfARepairHaveTheHeadersOfTheirKey(t *testing.T) {
	b, err := routeAlone(t, withTable(extras.Table{Headers: map[string]string{"row": "id", "other": "v"}}),
		repairOf(relationOf(t, "t", "id int", "v text")))
	if err != nil || len(b.records) != 2 {
		t.Fatalf("%d records, %v", len(b.records), err)
	}
	for i := range b.records {
		if got := describeRecord(b, i); !strings.Contains(got, "row: 1\n") || strings.Contains(got, "other") {
			t.Errorf("want only the header row in\n%s", got)
		}
	}
}
