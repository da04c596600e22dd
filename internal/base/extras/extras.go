// Package extras holds what the router shares with the packages that configure it: the names of optional headers, the
// overrides of a table, and the types of its callbacks.
package extras

import (
	"errors"
	"fmt"
	"strings"
)

// The headers that these options add.
const (
	HeaderVersion = "version"
	HeaderChanged = "changed"
	HeaderTrimmed = "trimmed"
	HeaderKeyless = "walrelay-keyless" // the record's key is a stand-in, and its row has none
	HeaderContext = "context."         // followed by a member's name
)

// RepairStandIn is the reason in the tombstone for a stand-in key.
const RepairStandIn = "stand-in"

// MinTrimmed is the size of the smallest value that is trimmed. A smaller one may take less room than its placeholder
// and its name in the header.
const MinTrimmed = 128

// ErrNoStandInKey is the cause if rows without a key cannot go to a compacted topic in spite of topics.compact-after.
var ErrNoStandInKey = errors.New("the converters of Kafka Connect could not read a stand-in key")

// Table holds the options that name a table's columns.
type Table struct {
	Headers     map[string]string // header → column
	PartitionBy []string
	// JavaPartitions, if not 0, selects the hash of Debezium's PartitionRouting, with this number of partitions.
	JavaPartitions int32
}

// Placement returns the settings that choose a key's partition, or "" if the whole key does.
func (t Table) Placement() string {
	if len(t.PartitionBy) == 0 {
		return ""
	}
	text := "partition-by: [" + strings.Join(t.PartitionBy, ", ") + "]"
	if t.JavaPartitions > 0 {
		text += fmt.Sprintf(", partition-hash: java, partitions: %d", t.JavaPartitions)
	}
	return text
}
