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

// appendPlace appends p as a JSON string: "X/Y:rows", with an "m" at the end for Message.
func appendPlace(dst []byte, p Place) []byte {
	dst = append(p.LSN.Append(append(dst, '"')), ':')
	dst = strconv.AppendUint(dst, uint64(p.Rows), 10)
	if p.Message {
		dst = append(dst, 'm')
	}
	return append(dst, '"')
}

// optionalPlace appends a field, unless p is unknown.
func optionalPlace(dst []byte, name string, p Place) []byte {
	if p.IsZero() {
		return dst
	}
	return field(dst, name, p, appendPlace)
}

// jsonPlace decodes the output of appendPlace.
type jsonPlace Place

// UnmarshalText implements encoding.TextUnmarshaler.
func (p *jsonPlace) UnmarshalText(text []byte) error {
	rest, message := strings.CutSuffix(string(text), "m")
	head, tail, _ := strings.Cut(rest, ":")
	lsn, errLSN := ParseLSN(head)
	rows, errRows := strconv.ParseUint(tail, 10, 32)
	if errLSN != nil || errRows != nil {
		return fmt.Errorf("place %s is not an LSN, a colon and a number", quote(string(text)))
	}
	if *p = (jsonPlace{}); lsn != 0 {
		*p = jsonPlace{LSN: lsn, Rows: uint32(rows), Message: message}
	}
	return nil
}
