package snapshot

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
)

// A read cannot resume at a transaction id: an update or a dump would move a row past the cursor, and its event would
// be lost or doubled. So the plan ranks the keys once, and the checkpoint stores their hashes in that order. The read
// sorts by rank and key. Keys without a rank come last, and a collision only gives a key the rank of another.

const (
	// maxRanked limits the ranks to 270 kB of each checkpoint. No index has their order, so it also limits the number of
	// chunks that scan the table. A larger read has no ranks.
	maxRanked = 50_000
	rankSize  = 4 // bytes of a hash
)

// ranks is checkpoint.TableProgress.Ranks.
type ranks []byte

// readRanks sets c.ranks, if the table asks for them.
func (w *reader) readRanks(c *Chunk, d *description) error {
	o := c.Order
	if !o.Table.ByXmin || len(d.keys) == 0 {
		return nil
	}
	results, err := w.simple(fmt.Sprintf(
		"SELECT hash FROM (SELECT %s AS hash, xmin, cmin, ctid FROM %s%s LIMIT %d) r ORDER BY %s",
		hashSQL(listOf(d.keys, keyColumn.quoted)), d.from(), where(d.filter, d.where, o.Where), maxRanked+1,
		catalogsql.WriteOrder))
	if err != nil {
		return w.classify(err, o, d.table.ref(), true)
	}
	if len(results[0].Rows) > maxRanked {
		return nil
	}
	for _, row := range results[0].Rows {
		hash, err := strconv.ParseUint(string(row[0]), 10, 32)
		if err != nil {
			return &fatalError{fmt.Errorf("rank the rows of %s: %w", o.Table, err)}
		}
		c.ranks = binary.BigEndian.AppendUint32(c.ranks, uint32(hash))
	}
	return nil
}

// hashSQL returns the hash of a list of columns. It equals that of their texts, because concat uses output functions.
func hashSQL(list string) string {
	return `(pg_catalog.hashtextextended(pg_catalog.concat(` + list + `) COLLATE "C", 0) & 4294967295)::text`
}

// rankSQL returns the rank of a key in a query that begins with ranks.withSQL.
func rankSQL(list string) string {
	return fmt.Sprintf(`coalesce(((TABLE "walrelay ranks") ->> %s)::int4, %d)`, hashSQL(list), maxRanked)
}

func (r ranks) withSQL() string {
	var members []string
	for hash := range slices.Chunk(r, rankSize) {
		members = append(members, fmt.Sprintf(`"%d":%d`, binary.BigEndian.Uint32(hash), len(members)))
	}
	return `WITH "walrelay ranks" AS (SELECT '{` + strings.Join(members, ",") + `}'::pg_catalog.jsonb) `
}

// rankedSQL is rangeSQL for an order with ranks. To limits the keys alone, as it does without ranks.
func (d *description) rankedSQL(o *Order, limitSQL string) string {
	rank, condition := rankSQL(listOf(d.keys, keyColumn.quoted)), "true"
	if o.After != nil {
		var texts []string
		for _, text := range o.After {
			texts = append(texts, Literal(text))
		}
		condition = fmt.Sprintf("(%s, %s) > (%s, false)", rank, beyond(d.keys, o.After), rankSQL(strings.Join(texts, ", ")))
	}
	if o.To != nil {
		condition += " AND " + upTo(d.keys, o.To)
	}
	return o.ranks.withSQL() + d.selectSQL(o, condition, " ORDER BY "+rank+", "+listOf(d.keys, keyColumn.expr)+limitSQL)
}

// keysSQL selects the rows of an OrderKeys.
func (d *description) keysSQL(o *Order) string {
	tail := ""
	if o.Table.AsListed {
		var cases []string
		for i := range o.Keys {
			cases = append(cases, fmt.Sprintf("WHEN %s THEN %d", oneOf(d.identity, o.Keys[i:i+1]), i))
		}
		tail = " ORDER BY CASE " + strings.Join(cases, " ") + " END"
	}
	return d.selectSQL(o, oneOf(d.identity, o.Keys), tail)
}
