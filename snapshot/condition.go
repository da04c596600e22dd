package snapshot

import (
	"fmt"
	"strings"

	"github.com/walrelay/walrelay/internal/pgsession/sqlcond"
)

// checkCondition has the server parse Order.Where, and fails unless it is a single condition. That of a request comes
// from the checkpoint topic, so no command need have seen it. Reads use the simple protocol, in which a condition could
// otherwise end the read-only transaction and add statements of its own.
//
// Each order is checked, because a condition can change the settings by which the session parses the next one.
func (w *reader) checkCondition(o *Order, at tableRef) error {
	if o.Where == "" {
		return nil
	}
	if strings.ContainsRune(o.Where, 0) {
		return &fatalError{fmt.Errorf("read %s: the condition of its snapshot request has a NUL character", at)}
	}
	for _, form := range sqlcond.Forms() {
		sql := "SELECT 1 FROM " + at.from() + form[0] + o.Where + form[1]
		if _, err := w.conn.PgConn().Prepare(w.ctx, "", sql, nil); err != nil { // this rejects several statements
			return w.classify(err, o, at, true)
		}
	}
	return nil
}
