package gapstate

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
)

// stored is a State as any format has stored it.
type stored struct {
	*State
	// Conditions has the selections of format 1.13, by OID. Format 1.14 has only the key refusesEarlier there.
	Conditions map[string]string `json:"selected"`
}

// refusesEarlier keeps release 0.10.0 from starting, which expects an OID. It selects nothing.
const refusesEarlier = "needs-format-1.14"

// operand matches a name, a key's value, a time or a number in a condition of format 1.13.
var operand = regexp.MustCompile(`(?s)"(?:[^"]|"")*"|E'(?:[^'\\]|\\.)*'|'[^']*'|-?\d+`)

// upgrade adds the selections that format 1.13 has stored as SQL conditions.
func (s *State) upgrade(conditions map[string]string) error {
	delete(conditions, refusesEarlier)
	for key, condition := range conditions {
		oid, err := strconv.ParseUint(key, 10, 32)
		if err != nil {
			return fmt.Errorf("read the selected rows from the checkpoint: %w", err)
		}
		rows := parseRows(condition)
		if rows.SQL() != condition {
			return advise.With(&checkpoint.Refusal{
				What: fmt.Sprintf("the checkpoint selects the rows of the outbox with OID %d by SQL that walrelay does "+
					"not write", oid),
				Risk: "somebody else may have written to the checkpoint topic, and the SQL would run as walrelay's role",
			}, "let only walrelay write to that topic", "then start from scratch: "+problem.Run("walrelay reset -c FILE"))
		}
		s.Selected[uint32(oid)] = rows
	}
	return nil
}

// parseRows reads only the operands of a condition. The result is right if its SQL is that condition.
func parseRows(condition string) (r Rows) {
	var names, values []string
	var bounds []int64
	unescape := strings.NewReplacer(`\\`, `\`, `\'`, `'`)
	for _, text := range operand.FindAllString(condition, -1) {
		if text[0] == '"' {
			names = append(names, strings.ReplaceAll(text[1:len(text)-1], `""`, `"`))
		} else if text[0] == 'E' {
			values = append(values, unescape.Replace(text[2:len(text)-1]))
		} else if at, err := time.Parse(timeLiteral, text); err == nil {
			r.Time, bounds = true, append(bounds, at.UnixMicro())
		} else if n, err := strconv.ParseInt(text, 10, 64); err == nil {
			bounds = append(bounds, n)
		}
	}
	if len(bounds) == 2 && len(names) >= 2 { // each bound follows the name of the lead
		r.Lead, r.From, r.After, names = names[0], bounds[0], bounds[1], names[2:]
	}
	if len(names) > 0 {
		r.Key, r.Keys = names, slices.Collect(slices.Chunk(values, len(names)))
	}
	return r
}
