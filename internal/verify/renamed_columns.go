package verify

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/walrelay/walrelay/internal/fold"
	"github.com/walrelay/walrelay/replication"
)

// formerNames finds the values of renamed columns in older records. A rename changes no value, so the connector sends
// nothing for it, and the records keep the old name. A nil *formerNames knows none. It is safe for concurrent use.
type formerNames struct {
	// current maps the hash of each name that a column has had to its quoted name, or to nil if that is not sent.
	current map[string][]byte
	// used has a text for each rename that a record has shown.
	used sync.Map
}

// nameHashSize is the length of a name's hash in checkpoint.Member.Columns.
const nameHashSize = 4

func nameHash(name string) string {
	sum := md5.Sum([]byte(name))
	return base64.StdEncoding.EncodeToString(sum[:3])
}

// newFormerNames takes a checkpoint.Member.Columns as it is stored, and as it is in the catalog.
func newFormerNames(stored, now string, columns []replication.Column) (*formerNames, error) {
	byHash := map[string][]byte{}
	for _, c := range columns {
		name, _, err := quoted(c.Name, "")
		if err != nil {
			return nil, err
		}
		byHash[nameHash(c.Name)] = name
	}
	f := &formerNames{current: map[string][]byte{}}
	former, names := strings.Split(stored, ","), strings.Split(now, ",")
	for i := range min(len(former), len(names)) {
		for hash := range slices.Chunk([]byte(former[i]), nameHashSize) {
			f.current[string(hash)] = byHash[names[i]]
		}
	}
	return f, nil
}

// followRenames prepares the pass for renamed columns. The checkpoint lacks the new names if the connector is stopped.
func (c *tablePass) followRenames(ctx context.Context) error {
	if c.digests && !c.keyless && c.audit == nil {
		return nil // it defers such rows to the next pass
	}
	stored := c.member
	if stored.OID != c.table.OID || stored.Columns == "" || c.needsAllValues() {
		return nil
	}
	now, err := c.Members.Members(ctx, []uint32{c.table.OID})
	if err != nil {
		return err
	}
	c.comparison.former, err = newFormerNames(stored.Columns, now.List[c.table.OID].Columns, c.rel.Columns)
	return err
}

func (f *formerNames) use(former, current []byte) {
	f.used.LoadOrStore(fmt.Sprintf("%s was renamed to %s", former, current), nil)
}

// column returns the index in w.columns for a member of a record's row whose name no column has, or -1 for a column that
// was dropped. next is the index that follows the previous member's.
func (f *formerNames) column(w *worker, row, name, value []byte, next int) int {
	if f == nil {
		return -1
	}
	at := -1
	switch current, known := f.current[nameHash(unquote(name))]; {
	case known:
		at = w.find(current, next)
	case next < len(w.columns) && !fold.IsNull(value) && bytes.Equal(w.columns[next].table, value):
		// ADD COLUMN a; UPDATE; RENAME a TO b, all between two catalog polls. Only its place and its value show that.
		at = next
	}
	if at < 0 || fold.Member(row, string(w.columns[at].name)) != nil {
		return -1
	}
	if w.columns[at].topic == nil {
		f.use(name, w.columns[at].name)
	}
	return at
}

// value returns what a row has under a former name of a column, or nil.
func (f *formerNames) value(row, current []byte) []byte {
	if f == nil {
		return nil
	}
	m := fold.Object(row)
	for name, value, ok := m.Next(); ok; name, value, ok = m.Next() {
		if bytes.Equal(f.current[nameHash(unquote(name))], current) {
			f.use(name, current)
			return value
		}
	}
	return nil
}

// renames describes the renames that records have shown.
func (f *formerNames) renames() (list []string) {
	if f != nil {
		for text := range f.used.Range {
			list = append(list, text.(string))
		}
	}
	return list
}
