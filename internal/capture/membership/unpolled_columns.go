package membership

import (
	"crypto/md5"
	"encoding/base64"
	"maps"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// A proof has only the column names that polls have seen, and PostgreSQL erases the name of a dropped column. So only
// a record shows that the topic has another column's values under the name c:
//
//	ALTER TABLE a ADD c text; UPDATE a SET c = 'x'; ALTER TABLE a DROP c; ALTER TABLE a ADD c text

const differenceUnpolledColumn replication.Difference = "a column may have taken the name of a short-lived column"

// hashColumn returns a name as checkpoint.Member.Columns has it.
func hashColumn(name string) string {
	sum := md5.Sum([]byte(name))
	return base64.StdEncoding.EncodeToString(sum[:3])
}

// noteUnpolledColumns stores the column names of a record that its table's proof lacks.
func (m *Tracker) noteUnpolledColumns(c *replication.Change, at checkpoint.LSN) {
	table := m.nameOf(c.Relation.OID)
	member := m.known[table]
	if member.Columns == "" {
		return
	}
	if c.Txn == nil { // a read can be ahead of the stream
		at = max(at, m.view.lastPoll.LSN+1)
	}
	unpolled := map[string]checkpoint.LSN{}
	for _, column := range c.Relation.Columns {
		if name := hashColumn(column.Name); !strings.Contains(member.Columns, name) {
			unpolled[name] = at
		}
	}
	maps.Copy(unpolled, member.UnpolledColumns) // the first record counts
	if len(unpolled) > len(member.UnpolledColumns) {
		m.edit(table, func(member *checkpoint.Member) { member.UnpolledColumns = unpolled })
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
	if old.OID != f.member.OID || isCertain(f.difference) {
		return nil, false // a repair or its warning answers for those records
	}
	lackedAt := max(f.since.LSN, old.Since) // the last poll that found none of the names
	left = maps.Clone(old.UnpolledColumns)
	for name, firstRecord := range old.UnpolledColumns {
		inProof, sinceLastPoll := strings.Contains(f.member.Columns, name), firstRecord > lackedAt
		if inProof {
			delete(left, name)
		}
		switch {
		case inProof && !sinceLastPoll: // the name has returned
			reused = true
		case sinceLastPoll && f.columnCameAndWent:
			// That column may have had any of the record's names:
			// RENAME v TO old; ADD v …; UPDATE …; DROP v; RENAME old TO v
			reused = true
		}
	}
	return left, reused
}
