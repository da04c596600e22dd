package checkpoint

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Position is how far the stream has been delivered. It is all that a restart needs to continue without gaps or
// duplicates.
//
// Invariants:
//
//  1. Every source transaction and non-transactional message that ends at or before LSN has been delivered or
//     excluded. WAL records do not overlap, so a transaction with commit LSN C is delivered if and only if C < LSN.
//  2. If Cut is set, the first Cut.Changes changes of that transaction have also been delivered, and LSN <=
//     Cut.CommitLSN.
//  3. LSN never decreases, and is the end of a WAL record, or inside a commit record whose length is unknown.
type Position struct {
	LSN LSN
	// CommitLSN and CommitTime belong to the last fully or partly delivered source transaction. See Beginning for
	// their initial values.
	CommitLSN  LSN
	CommitTime time.Time
	// Cut is set while a large source transaction is delivered in pieces.
	Cut Cut
	// CutAt is the place of the last change of Cut. If it is unknown, a restart must rely on Cut.Changes.
	CutAt Place
}

// Cut names the delivered part of a source transaction that did not fit into one
// batch. Its tags are those of Repair.Truncate; a position stores it as a cutRecord.
type Cut struct {
	CommitLSN LSN    `json:"truncate_lsn,omitzero"`
	Changes   uint64 `json:"truncate_changes,omitzero"` // delivered or excluded: those with seq < Changes
}

// Beginning returns the position of a stream that starts at lsn. Its commit LSN, which snapshot rows carry, is one
// byte earlier. A commit record may start at lsn itself, and that transaction must sort after those rows.
func Beginning(lsn LSN) Position { return Position{LSN: lsn, CommitLSN: max(lsn, 1) - 1} }

// IsZero reports whether no transaction is cut.
func (c Cut) IsZero() bool { return c == Cut{} }

// IsZero reports whether p is the position before anything.
func (p Position) IsZero() bool { return p.LSN == 0 && p.Cut.IsZero() }

// HasTransaction reports whether the source transaction with the commit LSN commit
// was delivered completely. All that precedes a cut transaction was, even if only a later walsender sends it.
func (p Position) HasTransaction(commit LSN) bool { return commit < max(p.LSN, p.Cut.CommitLSN) }

// HasMessage reports whether the non-transactional message whose record ends at end
// was delivered.
func (p Position) HasMessage(end LSN) bool { return end <= max(p.LSN, p.Cut.CommitLSN) }

// Skip returns how many changes of the transaction with this commit LSN were delivered before it was cut.
func (p Position) Skip(commit LSN) uint64 {
	if p.Cut.CommitLSN == commit {
		return p.Cut.Changes
	}
	return 0
}

// Check verifies invariant 2: a cut transaction is not fully delivered. Call it on new and on loaded positions.
func (p Position) Check() error {
	if !p.Cut.IsZero() && p.Cut.CommitLSN < p.LSN {
		return fmt.Errorf("position %s is cut in a transaction that it has delivered", p)
	}
	return nil
}

// String returns the LSN and, if set, the cut.
func (p Position) String() string {
	if p.Cut.IsZero() {
		return p.LSN.String()
	}
	return fmt.Sprintf("%s+%s:%d", p.LSN, p.Cut.CommitLSN, p.Cut.Changes)
}

// AppendHeader appends the header "position" of a change's records,
// %016X-%010d of its commit LSN and seq: sorted as text it orders changes as they
// were delivered.
func AppendHeader(dst []byte, commit LSN, seq uint64) []byte {
	dst = appendHex16(dst, commit)
	dst = append(dst, '-')
	var buf [20]byte
	d := strconv.AppendUint(buf[:0], seq, 10)
	for i := len(d); i < 10; i++ {
		dst = append(dst, '0')
	}
	return append(dst, d...)
}

// AppendSnapshotHeader appends the header "position" of a snapshot row,
// %016X-snapshot of the commit LSN delivered before it.
func AppendSnapshotHeader(dst []byte, commit LSN) []byte {
	return append(appendHex16(dst, commit), "-snapshot"...)
}

func appendHex16(dst []byte, l LSN) []byte {
	for shift := 60; shift >= 0; shift -= 4 {
		dst = append(dst, upperHex[l>>shift&0xf])
	}
	return dst
}

// ParseHeader reads what AppendHeader wrote. For a snapshot row snapshot is true
// and seq is 0.
func ParseHeader(s string) (commit LSN, seq uint64, snapshot bool, err error) {
	head, tail, ok := strings.Cut(s, "-")
	c, errC := strconv.ParseUint(head, 16, 64)
	if !ok || len(head) != 16 || errC != nil {
		return 0, 0, false, fmt.Errorf("parse position %q: want 16 hexadecimal digits, a dash and a number", s)
	}
	if tail == "snapshot" {
		return LSN(c), 0, true, nil
	}
	n, errN := strconv.ParseUint(tail, 10, 64)
	if errN != nil || len(tail) < 10 {
		return 0, 0, false, fmt.Errorf("parse position %q: want at least 10 digits or \"snapshot\" after the dash", s)
	}
	return LSN(c), n, false, nil
}
