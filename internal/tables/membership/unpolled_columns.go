package membership

import (
	"maps"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/replication"
)

// A proof has only the column names that polls have seen, and PostgreSQL erases the name of a dropped column. So only
// a record shows that the topic has another column's values under the name c:
//
//	ALTER TABLE a ADD c text; UPDATE a SET c = 'x'; ALTER TABLE a DROP c; ALTER TABLE a ADD c text

// displacedName is the item of Member.UnpolledColumns for the last definition in which a name that the proof has
// follows one that it lacks. New columns come last, so an old column was renamed, and another may have had its name:
//
//	ALTER TABLE a RENAME v TO old; ALTER TABLE a ADD v text; UPDATE a …; ALTER TABLE a DROP v; … RENAME old TO v
const displacedName = "displaced"

// hashColumn returns a name as checkpoint.Member.Columns has it.
func hashColumn(name string) string { return catalogsql.HashColumn(name) }

// noteUnpolledColumns stores the column names of a record that its table's proof lacks.
func (m *Tracker) noteUnpolledColumns(c *replication.Change, at checkpoint.LSN) {
	table := m.state.NameOf(c.Relation.OID)
	member := m.state.Member(table)
	if member.Columns == "" {
		return
	}
	if c.Txn == nil { // a read can be ahead of the stream
		at = max(at, m.state.LastPoll().LSN+1)
	}
	unpolled, displaced := map[string]checkpoint.LSN{}, false
	for _, column := range c.Relation.Columns {
		if name := hashColumn(column.Name); !strings.Contains(member.Columns, name) {
			unpolled[name] = at
		} else if len(unpolled) > 0 {
			displaced = true
		}
	}
	maps.Copy(unpolled, member.UnpolledColumns) // the first record of a name counts
	if displaced {
		unpolled[displacedName] = max(at, unpolled[displacedName])
	}
	if !maps.Equal(unpolled, member.UnpolledColumns) {
		m.state.Edit(table, func(member *checkpoint.Member) { member.UnpolledColumns = unpolled })
	}
}

// columnCameAndWent reports whether a column was added and dropped between two proofs of one table.
func columnCameAndWent(old, now checkpoint.Member) bool {
	if old.Columns == "" {
		return false
	}
	known, columns := strings.Count(old.Columns, ",")+1, strings.Split(now.Columns, ",")
	return len(columns) > known && slices.Contains(columns[known:], "")
}

// matchUnpolledColumns returns the unpolled names that the proof of a finding still lacks. reused means that a name in
// the proof may be another column's than in the records.
func matchUnpolledColumns(old checkpoint.Member, f finding) (left map[string]checkpoint.LSN, reused bool) {
	if old.OID != f.member.OID || !f.leavesRecords() {
		return nil, false // a repair or its warning answers for those records
	}
	lackedAt := max(f.since.LSN, old.Since) // the last poll that found none of the names
	left = maps.Clone(old.UnpolledColumns)
	if displacedAt := left[displacedName]; displacedAt > lackedAt {
		reused = f.columnCameAndWent
	} else {
		delete(left, displacedName)
	}
	for name, firstRecord := range left {
		if !strings.Contains(f.member.Columns, name) {
			continue // ALTER TABLE a ADD tmp …; UPDATE a …; ALTER TABLE a DROP tmp: harmless until the name returns
		}
		delete(left, name)
		hasReturned := firstRecord <= lackedAt
		if hasReturned || f.columnCameAndWent { // the column that went may have had the name first
			reused = true
		}
	}
	return left, reused
}
