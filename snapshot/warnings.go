package snapshot

import (
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/walrelay/walrelay/checkpoint/advise"
)

// maxWarnings is the number of warnings kept per table. Older ones are only in the log.
const maxWarnings = 10

// Warnings records why topics may differ from their tables, until they are repaired. The zero value is ready to use.
// It is safe for concurrent use.
type Warnings struct {
	mu     sync.Mutex
	tables map[uint32][]string
}

// Addf adds a warning about a table, unless the table already has that warning.
func (w *Warnings) Addf(table uint32, format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	w.mu.Lock()
	defer w.mu.Unlock()
	list := w.tables[table]
	if slices.Contains(list, text) {
		return
	}
	if w.tables == nil {
		w.tables = map[uint32][]string{}
	}
	list = append(list, text)
	w.tables[table] = list[max(0, len(list)-maxWarnings):]
}

// Remove removes one warning about a table.
func (w *Warnings) Remove(table uint32, text string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if i := slices.Index(w.tables[table], text); i >= 0 {
		w.tables[table] = slices.Delete(w.tables[table], i, i+1)
	}
}

// List returns all warnings, ordered by table OID.
func (w *Warnings) List() (list []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, table := range slices.Sorted(maps.Keys(w.tables)) {
		list = append(list, w.tables[table]...)
	}
	return list
}

// Tables returns the number of tables that have a warning.
func (w *Warnings) Tables() (n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, list := range w.tables {
		if len(list) > 0 {
			n++
		}
	}
	return n
}

// RepairCommand returns the command that makes a topic match its table again.
func RepairCommand(t Table) string { return advise.Replace(t.String()) }

// VerifyCommand returns the command that lists the rows that are missing in Kafka.
func VerifyCommand(t Table) string { return advise.Verify(t.String()) }
