package gapstate

import (
	"fmt"
	"strconv"
	"time"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/postgres"
)

// timeLiteral is the layout of a bound that is a time. Sessions are in UTC.
const timeLiteral = "'2006-01-02 15:04:05.000000'"

// Rows selects the outbox rows of a gap. It holds only names and values, so whoever writes the checkpoint cannot choose
// what the connector runs. The zero value selects no row.
type Rows struct {
	// Lead, if not empty, is the column with the rows' number or time. No row below From is selected, and each one
	// above After is. If Time is set, both are microseconds since 1970.
	Lead  string `json:"lead,omitempty"`
	Time  bool   `json:"time,omitempty"`
	From  int64  `json:"from,omitempty"`
	After int64  `json:"after,omitempty"`
	// Keys lists the other rows, by their values in the columns Key.
	Key  []string   `json:"key,omitempty"`
	Keys [][]string `json:"keys,omitempty"`
}

// SQL returns the condition for the rows.
func (r Rows) SQL() string {
	listed := "false"
	if len(r.Keys) > 0 {
		listed = postgres.AmongKeys(r.Key, r.Keys)
	}
	if r.Lead == "" {
		return "(" + listed + ")"
	}
	// The first bound is for the index.
	return fmt.Sprintf("(%s AND (%s > %s OR %s))", r.FromSQL(), quoting.SQLName(r.Lead), r.boundSQL(r.After), listed)
}

// FromSQL returns the condition for the rows whose Lead is at least From.
func (r Rows) FromSQL() string { return quoting.SQLName(r.Lead) + " >= " + r.boundSQL(r.From) }

func (r Rows) boundSQL(bound int64) string {
	if r.Time {
		return time.UnixMicro(bound).UTC().Format(timeLiteral)
	}
	return strconv.FormatInt(bound, 10)
}
