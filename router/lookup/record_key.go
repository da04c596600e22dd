package lookup

import "github.com/walrelay/walrelay/replication"

// RecordKey returns the columns of a table's record keys, or nil if its records have none. configured is the table's
// entry in source.keys, own is the result of KeyNames, and implied that of replication.ImpliedKeys with types: debezium.
func RecordKey(configured, implied, own []string) []string {
	switch {
	case len(configured) > 0:
		return configured
	case replaces(implied, own):
		return implied
	case len(own) > 0:
		return own
	}
	return nil
}

// replaces reports whether another key can be used in place of a table's own. The old rows must have all its columns.
// They have only those of the table's own key, if it has one.
func replaces(other, own []string) bool {
	isAvailable := len(own) == 0 || subset(other, own)
	return len(other) > 0 && isAvailable
}

// KeyNames returns the names of the columns of rel.Key.
func KeyNames(rel *replication.Relation) (names []string) {
	for _, i := range rel.Key() {
		names = append(names, rel.Columns[i].Name)
	}
	return names
}
