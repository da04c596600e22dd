package checkpoint

import (
	"fmt"
	"slices"
	"strconv"
)

// LeftOut is a range of inserts into an outbox that are no events, because the operator or the file has called them copies.
type LeftOut struct {
	OID uint32
	ChangeRange
	// Marked limits it to the rows that were inserted with their mark.
	Marked bool
}

// HasLeftOutMarked reports whether rows were left out because of their mark.
func (m Member) HasLeftOutMarked() bool {
	return slices.ContainsFunc(m.LeftOut, func(l LeftOut) bool { return l.Marked })
}

type leftOutRecord struct {
	OID    uint32  `json:"oid"`
	From   *string `json:"from"`
	To     *string `json:"to"`
	Marked bool    `json:"marked"`
}

// appendLeftOut appends l in the form of leftOutRecord.
func appendLeftOut(dst []byte, l LeftOut) []byte {
	dst = append(dst, '{')
	dst = field(dst, "oid", l.OID, appendNumber)
	dst = field(dst, "from", l.From, appendChangeID)
	dst = field(dst, "to", l.To, appendChangeID)
	dst = optional(dst, "marked", l.Marked, strconv.AppendBool)
	return append(dst, '}')
}

func leftOutOf(records []leftOutRecord) (list []LeftOut, err error) {
	for _, r := range records {
		l := LeftOut{OID: r.OID, Marked: r.Marked}
		if l.From, err = changeID(r.From); err == nil {
			l.To, err = changeID(r.To)
		}
		if err != nil {
			return nil, fmt.Errorf("left_out: %w", err)
		}
		list = append(list, l)
	}
	return list, nil
}
