package scaffold

import (
	"context"
	"fmt"
	"strings"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/command/check"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/replication"
)

// FindSecrets finds the columns to hide in the chosen tables. Call it after SetOutbox.
func (d *Draft) FindSecrets(ctx context.Context, conn *replication.Conn) error {
	var oids []uint32
	for _, t := range d.tables {
		// An entry cannot name a table that has a quote in its name; check reports its secrets.
		if config.Globs(d.Tables).Capture(t.Schema, t.Name) && !glob.Any(d.Outbox, t.String()) &&
			!strings.ContainsAny(t.String(), `"*?`) {
			oids = append(oids, t.oid)
		}
	}
	columns, err := check.ReadColumns(ctx, conn, oids)
	for _, t := range d.tables {
		if entry := check.HidingEntry(t.String(), columns[t.oid], false); entry != "" {
			d.hiding = append(d.hiding, entry)
		}
		for _, c := range columns[t.oid] {
			if c.Secret {
				d.secrets = append(d.secrets, t.String()+"."+c.Name)
			}
		}
	}
	return err
}

// SecretRemarks names the columns that the file hides.
func (d *Draft) SecretRemarks() (lines []string) {
	const shown = 30
	for _, name := range d.secrets {
		lines = append(lines, "column "+name+" looks like a secret, so source.columns hides it")
	}
	if more := len(lines) - shown; more > 0 {
		lines = append(lines[:shown], fmt.Sprintf("and it hides %d more columns", more))
	}
	return lines
}

func (d Draft) columnsYAML() string {
	if len(d.secrets) == 0 {
		return "  # Every column is sent unless you hide it:\n" +
			"  # columns: {public.users: {exclude: [password_hash], mask: {email: sha256}}}\n"
	}
	return "  columns:  # these look like secrets; all others are sent, as \"walrelay check --columns\" shows\n    " +
		strings.Join(d.hiding, "\n    ") + "\n"
}
