package checkpoint

import (
	"fmt"
	"strconv"
	"strings"
)

// Place locates a change in its source transaction by its own WAL record. Unlike seq, it does not depend on which
// other tables the server sends. The zero value is unknown.
type Place struct {
	// LSN is the change's own. It never decreases within a transaction.
	LSN LSN
	// Rows counts the rows at LSN, up to and including this one. Those of a COPY or TRUNCATE share a record.
	Rows uint32
	// Message is set in Position.CutAt if the logical message at LSN is delivered. Such a message has the LSN of the next
	// record, and the server may send it before or after that record's rows.
	Message bool
}

// IsZero reports whether p is unknown.
func (p Place) IsZero() bool { return p.LSN == 0 }

// appendText appends "X/Y:rows", with an "m" at the end for Message.
func (p Place) appendText(dst []byte) []byte {
	dst = append(p.LSN.Append(dst), ':')
	dst = strconv.AppendUint(dst, uint64(p.Rows), 10)
	if p.Message {
		dst = append(dst, 'm')
	}
	return dst
}

// parsePlace reads what appendText wrote.
func parsePlace(text string) (Place, error) {
	rest, message := strings.CutSuffix(text, "m")
	head, tail, _ := strings.Cut(rest, ":")
	lsn, errLSN := ParseLSN(head)
	rows, errRows := strconv.ParseUint(tail, 10, 32)
	if errLSN != nil || errRows != nil {
		return Place{}, fmt.Errorf("place %s is not an LSN, a colon and a number", quote(text))
	}
	if lsn == 0 {
		return Place{}, nil
	}
	return Place{LSN: lsn, Rows: uint32(rows), Message: message}, nil
}
