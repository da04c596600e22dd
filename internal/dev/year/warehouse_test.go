//go:build year

package year

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
)

const warehouseSuffix = "-warehouse"

func (s *shop) warehouseTopic(table string) string {
	return s.Name + warehouseSuffix + ".public." + table
}

// warehouse has the record with the highest version of each key, by topic.
type warehouse map[string]map[string]flatRow

type flatRow struct {
	Version  uint64 `json:"__lsn"`
	Deleted  bool   `json:"__deleted,string"`
	Archived bool   `json:"__context_archived,string"`
	Meta     string // a jsonb column, which Debezium's types write as text
	columns  row
}

func (w warehouse) insert(r *kgo.Record) error {
	var f flatRow
	if err := errors.Join(json.Unmarshal(r.Value, &f), json.Unmarshal(r.Value, &f.columns)); err != nil {
		return err
	}
	if json.Valid([]byte(f.Meta)) { // unlike a placeholder
		f.columns["meta"] = json.RawMessage(f.Meta)
	}
	if r.Key == nil {
		return errors.New("a record has no key")
	}
	if last := w[r.Topic][string(r.Key)]; f.Version <= last.Version {
		return fmt.Errorf("key %s has version %d after %d", r.Key, f.Version, last.Version)
	}
	if w[r.Topic] == nil {
		w[r.Topic] = map[string]flatRow{}
	}
	w[r.Topic][string(r.Key)] = f
	return nil
}

func (w warehouse) rows(topic string) tableCopy {
	rows := tableCopy{}
	for key, f := range w[topic] {
		if !f.Deleted {
			rows[rowKey{key: key}] = f.columns
		}
	}
	return rows
}

// judgeWarehouse compares the warehouse that has read all year. No table with a key may have been altered for it.
func (s *shop) judgeWarehouse(tables []string) {
	compare := func(table string) difference {
		s.consumer.mu.Lock()
		defer s.consumer.mu.Unlock()
		return s.compare(table, s.consumer.warehouse.rows(s.warehouseTopic(table)))
	}
	open := slices.Clone(tables)
	eventually(func() bool {
		open = slices.DeleteFunc(open, func(table string) bool { return compare(table).rows == 0 })
		return len(open) == 0 && s.warehouse.calm()
	})
	for _, table := range open {
		s.reportRows("the first warehouse", table, compare(table))
	}
	if full := s.PG.Value("SELECT string_agg(relname, ' ') FROM pg_class WHERE relreplident = 'f'"); full != "products_tags" {
		s.t.Errorf("these tables have REPLICA IDENTITY FULL: %s", full)
	}
}

// archive runs a retention job beside the application. Only the job's deletes may have its label.
func (s *shop) archive() {
	const rows = 50
	s.SQL(fmt.Sprintf(`BEGIN; SELECT pg_logical_emit_message(true, 'walrelay.context', '{"archived":"true"}');
		DELETE FROM parcels WHERE id IN (SELECT id FROM parcels ORDER BY id LIMIT %d FOR UPDATE); COMMIT;`, rows))
	labelled := func() (n int) {
		s.consumer.mu.Lock()
		defer s.consumer.mu.Unlock()
		for _, topic := range s.consumer.warehouse {
			for _, f := range topic {
				if f.Archived {
					n++
				}
			}
		}
		return n
	}
	if !eventually(func() bool { return labelled() == rows }) {
		s.report.fault(wrongRows, 1, "%d records have the label of %d archived rows", labelled(), rows)
	}
}
