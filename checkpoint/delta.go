package checkpoint

import (
	"errors"
	"fmt"
	"maps"
	"slices"
)

// Delta holds the changes since a state record. Every position record carries it, so that the large state record is
// rarely rewritten.
//
// Applying it is idempotent. So it can also be applied to a newer state record that already contains part of it
// (FORMAT.md, "Why two records").
type Delta struct {
	Partitions map[string]int32
	// Tables holds the tables whose progress changed; nil removes a table.
	Tables map[uint32]*TableDelta
	// Trees holds each changed tree in full; nil removes a tree.
	Trees map[uint32]Tree
	// Members holds each changed member in full.
	Members map[string]Member
	Schemas Schemas
}

// TableDelta is the current progress of a table. A busy stream may put thousands of keys into Again, so only the
// changes to that list are included.
type TableDelta struct {
	TableProgress            // Again holds only the added keys
	AgainRead     [][]string `json:"again_read,omitempty"` // keys removed from Again
}

// finishDecoding migrates d, and returns an error if walrelay cannot have written it. Empty lists become nil.
func (d *TableDelta) finishDecoding() error {
	d.State = upgradeState(d.State)
	isNull := func(key []string) bool { return key == nil }
	switch {
	case !slices.Contains([]TableState{TableWaiting, TablePending, TableReading, TableDone}, d.State):
		return fmt.Errorf("state is %s", quote(string(d.State)))
	case d.Rows < 0:
		return fmt.Errorf(`"rows" is %d, want a count`, d.Rows)
	case len(d.Ranks)%4 != 0:
		return fmt.Errorf(`"ranks" has %d bytes, which is no multiple of 4`, len(d.Ranks))
	case slices.ContainsFunc(d.Again, isNull), slices.ContainsFunc(d.AgainRead, isNull):
		return errors.New("a key is null")
	}
	d.Ranges, d.Again, d.AgainRead = nilIfEmpty(d.Ranges), nilIfEmpty(d.Again), nilIfEmpty(d.AgainRead)
	if d.Request == nil {
		return nil
	}
	upgradeRequest(d.Request)
	return d.Request.Check()
}

// IsZero reports whether nothing has changed.
func (d *Delta) IsZero() bool {
	return d == nil || len(d.Partitions)+len(d.Tables)+len(d.Trees)+len(d.Members)+len(d.Schemas) == 0
}

// Apply applies d to c.
func (c *Checkpoint) Apply(d Delta) {
	if c.Partitions == nil {
		c.Partitions = make(map[string]int32, len(d.Partitions))
	}
	maps.Copy(c.Partitions, d.Partitions)
	if c.Trees == nil && len(d.Trees) > 0 {
		c.Trees = make(map[uint32]Tree, len(d.Trees))
	}
	for oid, tree := range d.Trees {
		setTree(c.Trees, oid, tree)
	}
	if c.Members == nil && len(d.Members) > 0 {
		c.Members = make(map[string]Member, len(d.Members))
	}
	maps.Copy(c.Members, d.Members)
	if c.Schemas == nil && len(d.Schemas) > 0 {
		c.Schemas = Schemas{}
	}
	maps.Copy(c.Schemas, d.Schemas)
	if c.Tables == nil && len(d.Tables) > 0 {
		c.Tables = make(map[uint32]TableProgress, len(d.Tables))
	}
	for oid, t := range d.Tables {
		if t == nil {
			delete(c.Tables, oid)
			continue
		}
		p := t.TableProgress
		p.Again = applyAgain(c.Tables[oid].Again, t.AgainRead, t.Again)
		c.Tables[oid] = p
	}
}

// applyAgain removes read from keys and appends added. Each entry of read removes one occurrence. A key that is
// already present is not added.
func applyAgain(keys, read, added [][]string) [][]string {
	if len(read)+len(added) == 0 {
		return keys
	}
	gone := make(map[string]int, len(read))
	for _, k := range read {
		gone[joinKey(k)]++
	}
	present := make(map[string]bool, len(keys))
	var out [][]string
	for _, k := range keys {
		id := joinKey(k)
		if gone[id] > 0 {
			gone[id]--
			continue
		}
		present[id] = true
		out = append(out, k)
	}
	for _, k := range added {
		if id := joinKey(k); !present[id] {
			present[id] = true
			out = append(out, k)
		}
	}
	return out
}

// joinKey encodes the columns of a key as a unique string.
func joinKey(key []string) string { return fmt.Sprintf("%q", key) }

// diffAgain returns the arguments with which applyAgain turns base into now: the removed keys, and the new suffix
// of now. It expects new keys at the end. Any other order yields a larger diff with the same result.
func diffAgain(base, now [][]string) (read, added [][]string) {
	for _, k := range base {
		if len(now) > 0 && equalKeys(k, now[0]) {
			now = now[1:]
		} else {
			read = append(read, k)
		}
	}
	return read, now
}

// equalKeys is slices.Equal with a fast path for keys that share their memory.
func equalKeys(a, b []string) bool {
	return len(a) == len(b) && len(a) > 0 && &a[0] == &b[0] || slices.Equal(a, b)
}
