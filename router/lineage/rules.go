package lineage

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/replication"
)

// Rules is the part of the configuration that passes from a table to its partitions, later names and copies.
type Rules struct {
	// Match reports whether source.tables selects a name.
	Match func(schema, table string) bool
	// Explicit reports whether source.tables excludes a name, or lists it without a pattern. It may be nil.
	Explicit func(schema, table string) bool
	// Patterns lists what source.tables selects.
	Patterns []string
	// ExcludedNames lists the tables that source.tables excludes without a pattern.
	ExcludedNames []string
	// Hidden, Filtered and Outboxes list the entries of source.columns, source.rows and outbox.
	Hidden, Filtered, Outboxes []string
	// Wants returns the columns that an entry of Hidden excludes or masks, and does not list as gone.
	Wants func(entry string) []string
	// Hides reports whether source.columns hides a column of a schema.table. Both may be nil without Hidden.
	Hides func(table, column string) bool
	// Topic, if not nil, returns the topic of a table.
	Topic func(schema, table string) string
	// Publication is the name of an existing publication. It is empty for managed ones, which list only roots.
	Publication string
	// WithholdSecrets means source.secrets: withhold.
	WithholdSecrets bool
	// Hiding lists the entries of Hidden that exclude or mask a column, even one that is gone.
	Hiding []string
	// Families is nil with source.children: separate.
	Families *Families
	// Self tells this connector's publications from those of others.
	Self replication.Owner
}

func (r Rules) explicit(schema, table string) bool {
	return r.Explicit != nil && r.Explicit(schema, table)
}

func (r Rules) excludes(t checkpoint.BoundTable) bool {
	return r.explicit(t.Schema, t.Name) && !r.Match(t.Schema, t.Name)
}

// namesTable reports whether source.tables or an outbox entry says what happens to a table, whatever it holds.
func (r Rules) namesTable(t checkpoint.BoundTable) bool {
	return r.explicit(t.Schema, t.Name) || r.isOutbox(t)
}

// mentions reports whether any part of the configuration has a table's own name.
func (r Rules) mentions(t checkpoint.BoundTable) bool {
	return r.namesTable(t) || slices.Contains(r.Hidden, t.String()) || slices.Contains(r.Filtered, t.String())
}

func (r Rules) matches(t checkpoint.BoundTable) bool { return r.Match(t.Schema, t.Name) }

func (r Rules) isOutbox(t checkpoint.BoundTable) bool { return glob.Any(r.Outboxes, t.String()) }

func (r Rules) hides(table, column string) bool { return r.Hides != nil && r.Hides(table, column) }

// withholds reports whether no row of t, or of its partitions, may be sent.
func (r Rules) withholds(t checkpoint.BoundTable) bool { return r.excludes(t) || keptBack(t) }

// keptBack reports whether a table is withheld although the configuration does not exclude it.
func keptBack(t checkpoint.BoundTable) bool {
	// DROP TABLE salaries, and "!public.salaries" leaves the file: it was only tidied up, and the WAL still has the rows.
	droppedWhileExcluded := t.Excluded && t.Dropped != 0
	return waits(t) || droppedWhileExcluded
}

// waits reports whether a table waits for a decision in the configuration.
func waits(t checkpoint.BoundTable) bool { return t.Doubt.Why != "" }

// coveredAlike reports whether entries give a table all that they give to another, or something meant for it instead.
// An entry that covers both says nothing about what only the other has.
func coveredAlike(entries []string, table, other string) bool {
	covered, lacksOne := false, false
	for _, entry := range entries {
		own, theirs := glob.Covers(entry, table), glob.Covers(entry, other)
		switch {
		case own && theirs:
			covered = true
		case own:
			return true
		case theirs:
			lacksOne = true
		}
	}
	return covered && !lacksOne
}

// RefuseUndecided returns a refusal if one of the tables waits for a decision that the configuration still lacks. nil
// stands for all tables.
func (r Rules) RefuseUndecided(cp checkpoint.Checkpoint, tables []string, risk string) error {
	var names []string
	for _, t := range cp.Bindings.Clone().Tables {
		if tables != nil && !slices.Contains(tables, t.String()) {
			continue
		}
		if tables == nil && isAboutOutbox(t.Doubt) { // no decision is due
			continue
		}
		stillWaits := waits(t) && t.Dropped == 0
		selectedOnlyByPattern := r.matches(t) && !r.mentions(t)
		if stillWaits && selectedOnlyByPattern {
			names = append(names, t.String())
		}
	}
	if names == nil {
		return nil
	}
	slices.Sort(names)
	return &checkpoint.Refusal{
		What: "the rows of " + wording.List(names, 20) + " wait for a decision in the configuration", Risk: risk,
		Remedy: "add each name to source.tables, as " + quoting.Exclusion(names[0]) + " to leave it out or without " +
			"the ! to send it; walrelay check shows why it waits",
	}
}
