package content

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/replication"
)

// Content is checkpoint.Member.Content. Its maps are by attnum. The zero value means that nothing is known.
type Content struct {
	OID   uint32 `json:"oid"`
	Files int64  `json:"files,omitempty"` // see Layout
	Settings
	// Names has one comma-separated item per attnum, which is the hash of the column's name.
	Names string `json:"names"`
	// Rules has the hash of its mask, or omitted, for each column that is not sent in clear.
	Rules map[int]string `json:"rules,omitempty"`
	// Added has the values of added columns in the rows that predate them. It has none of a hidden column.
	Added map[int]addedValue `json:"added,omitempty"`
	// Cleanup is about the topic, so Next leaves it to its caller.
	Cleanup Cleanup `json:"cleanup,omitzero"`
}

// omitted is the rule of a column that records lack.
const omitted = "-"

// addedValue is zero for NULL.
type addedValue struct {
	Type uint32 `json:"type"`
	Text string `json:"text"`
}

// Parse reads checkpoint.Member.Content.
func Parse(text string) (c Content, err error) {
	if text != "" {
		if err := json.Unmarshal([]byte(text), &c); err != nil {
			return Content{}, fmt.Errorf("read from the checkpoint what records contain: %w", err)
		}
	}
	return c, nil
}

// String returns checkpoint.Member.Content.
func (c Content) String() string {
	text, _ := json.Marshal(c) // it has only strings and integers
	return string(text)
}

// AddedValues returns the text that the added columns of rel have in the rows that predate them, by name.
func (c Content) AddedValues(rel *replication.Relation) map[string]string {
	values, names := map[string]string{}, strings.Split(c.Names, ",")
	for _, column := range rel.Columns {
		v, found := c.Added[slices.Index(names, catalogsql.HashColumn(column.Name))+1]
		if found && c.OID == rel.OID && v.Type == column.TypeOID {
			values[column.Name] = v.Text
		}
	}
	return values
}
