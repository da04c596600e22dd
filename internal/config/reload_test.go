package config

import (
	"fmt"
	"testing"
)

func TestAReloadHoldsBackWhatDependsOnARestart(t *testing.T) {
	for want, change := range map[string]func(*Config){
		"{[source.dsn source.tables log.level] [] []}":             func(c *Config) { c.Source.Skip = []string{} },
		"{[source.dsn source.tables log.level] [admin.listen] []}": func(c *Config) { c.Admin.Listen = "" },
		"{[source.dsn log.level] [outbox] [source.tables]}":        func(c *Config) { c.Outbox = []Outbox{{}} },
		"{[log.level] [kafka.brokers] [source.dsn source.tables]}": func(c *Config) { c.Kafka.Brokers = []string{"k"} },
		"{[log.level] [source.dsn] [source.tables]}":               func(c *Config) { c.Source.DSN = NewDSN("postgres://u:b@db/other") },
	} {
		running, file := Default(), Default()
		running.Source.DSN, file.Source.DSN = NewDSN("postgres://u:a@db/shop"), NewDSN("postgres://u:b@db/shop")
		file.Source.Tables, file.Log.Level = Globs{"a.b"}, "debug"
		change(&file)
		merged, changes := running.Reload(file)
		if got := fmt.Sprint(changes); got != want {
			t.Errorf("%s, want %s", got, want)
		}
		changes.Applied = nil
		if _, left := merged.Reload(file); fmt.Sprint(left) != fmt.Sprint(changes) {
			t.Errorf("a second reload finds %v, want %v", left, changes)
		}
	}
}

func TestABatchLimitThatAReloadAddsIsFixed(t *testing.T) {
	for want, size := range map[string]Size{"[batch.max-bytes]": 64 << 20, "[batch]": Default().Batch.MaxBytes} {
		file := Default()
		file.Batch.MaxBytes, file.BatchSet = size, true
		merged, changes := Default().Reload(file)
		if got := fmt.Sprint(changes.Applied); got != want || !merged.BatchSet {
			t.Errorf("applied %s, want %s; the limit is fixed: %t", got, want, merged.BatchSet)
		}
	}
}
