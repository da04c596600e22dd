package tablestate

import (
	"maps"

	"github.com/walrelay/walrelay/checkpoint"
)

// ForgetHorizonsAfter removes the horizons of the polls after lsn, whose WAL the server may have lost. It then assigns
// their xids again, so a row that is written later can be below such a horizon:
//
//	ALTER PUBLICATION p DROP TABLE outbox; /* a backup; the table is added again; a poll; the restore */
//	INSERT INTO outbox …
//
// An older horizon would send events twice, because a restore also undoes marks. Without one, the gap is reported.
func ForgetHorizonsAfter(cp *checkpoint.Checkpoint, lsn checkpoint.LSN) {
	if cp.LastPoll.LSN > lsn {
		cp.LastPoll.Horizon = 0
	}
	cp.Members = maps.Clone(cp.Members)
	for table, member := range cp.Members {
		if member.Began.LSN > lsn {
			member.Began.Horizon = 0
			cp.Members[table] = member
		}
		leftInLostWAL := checkpoint.HasLeft(member) && member.Left.LSN > lsn
		if member.Outbox && leftInLostWAL {
			member.Left = &checkpoint.CatalogPoll{LSN: member.Left.LSN, At: member.Left.At}
			cp.Members[table] = member
		}
	}
}
