package content

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/naming"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/format"
)

// Settings has hashes of the configuration. Checkpoints store them, so the hash of an existing file must never change.
type Settings struct {
	Format    string `json:"format,omitempty"`
	KeyFormat string `json:"key_format,omitempty"`
	Columns   string `json:"columns,omitempty"` // source.columns and source.secrets
}

// SettingsOf returns the Settings of o, whose Columns must be those of the file. Headers, and the settings that affect
// only deletes or unchanged values, leave earlier rows as good as new ones.
func SettingsOf(o router.Options) Settings {
	var value, key, columns []string
	if o.Encoding.Value.Registered() {
		value = append(value, string(o.Encoding.Value))
	}
	if k := o.Encoding.Key; k != "" && k != "json" {
		key = append(key, string(k))
	}
	if o.Unwrapped {
		value = append(append(value, "unwrapped"), slices.Sorted(slices.Values(o.AddedNames()))...)
	}
	if d := o.Debezium; d != nil {
		value = append(value, "debezium", d.Decimal, d.Time, d.Interval, d.Binary, d.Hstore)
		if d.Schemas {
			value, key = append(value, "schemas"), append(key, "schemas")
		}
	}
	if o.WithholdSecrets {
		columns = append(columns, "secrets")
	}
	for _, entry := range slices.Sorted(maps.Keys(o.Columns)) {
		rules := o.Columns[entry]
		columns = append(columns, entry, hash(rules.Include...), hash(rules.Exclude...))
		for _, column := range slices.Sorted(maps.Keys(rules.Masks)) {
			columns = append(columns, column, hashMask(rules.Masks[column]))
		}
	}
	return Settings{Format: hash(value...), KeyFormat: hash(key...), Columns: hash(columns...)}
}

func hash(parts ...string) string {
	if len(parts) == 0 {
		return ""
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", parts))
	return base64.StdEncoding.EncodeToString(sum[:6])
}

// hashMask identifies a mask by one of its results, and so shows no more of its secret than a record does.
func hashMask(m format.Mask) string {
	masked, _ := format.NewMasker(m).AppendJSON(nil, []byte("walrelay")) // only invalid text fails
	return hash(m.String(), string(masked))
}

// Table is a table with all that decides about its records.
type Table struct {
	OID      uint32
	Layout   Layout
	Key      []string // of its records
	Settings Settings
	Hidden   router.ColumnOptions
	Secrets  extras.Secrets // nil unless they are withheld
	// Streamed has the hashed names of the columns that rows had before any poll saw them, in earlier sessions.
	Streamed []string
}

// ruleOf returns the item of Content.Rules for a column. It follows the router's plan.
func (t Table) ruleOf(number int, c Column) string {
	lists := router.ColumnOptions{Include: t.Hidden.Include, Exclude: t.Hidden.Exclude}
	switch {
	case lists.Hides(c.Name):
		return omitted
	case t.Hidden.Hides(c.Name):
		return hashMask(t.Hidden.Expand([]string{c.Name}).Masks[c.Name])
	case t.Secrets == nil, slices.Contains(t.Hidden.Include, glob.ColumnEntry(c.Name)):
		return ""
	}
	looksSecret := naming.LooksSecret(t.Layout.Table, c.Name, c.Category)
	if t.Secrets.Withheld(t.OID)[int16(number)] != "" || t.Secrets.Withholds(t.OID, c.Name, looksSecret) {
		return omitted
	}
	return ""
}
