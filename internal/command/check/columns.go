package check

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
)

// TableColumns says what leaves the database from one selected table.
type TableColumns struct {
	Table string `json:"table"`
	Topic string `json:"topic,omitempty"` // empty for an outbox
	// Filter is its condition from source.rows. SetAside is the reason why nothing of it is sent for now.
	Filter   string   `json:"row_filter,omitempty"`
	SetAside string   `json:"set_aside,omitempty"`
	Columns  []Column `json:"columns"`
}

// Column is a column of a table, and what happens to it.
type Column struct {
	Name string `json:"name"`
	Type string `json:"type"`
	// Treatment is clear, masked, excluded, withheld, not published, or event for the columns of an outbox.
	Treatment string `json:"treatment"`
	Mask      string `json:"mask,omitempty"`
	Secret    bool   `json:"looks_secret,omitempty"`
	// Key means that it is part of the primary key or the replica identity, so it cannot be excluded.
	Key bool `json:"key,omitempty"`
}

// listColumns returns the columns of all selected tables, if Options.Columns asks for them.
func (d *database) listColumns(ctx context.Context) (list []TableColumns, err error) {
	if !d.o.Columns {
		return nil, nil
	}
	oids := replication.OIDs(d.preview.Tables)
	defer postgres.ReadTogether(d.conn, oids).End()
	all, err := survey.ReadSecrets(ctx, d.conn, oids)
	if err != nil {
		return nil, err
	}
	reasons := map[string]string{}
	for _, a := range d.preview.SetAside {
		reasons[a.Table] = a.Reason
	}
	for _, t := range d.preview.Tables {
		table := TableColumns{Table: t.String(), SetAside: reasons[t.String()]}
		for _, c := range all[t.OID] {
			table.Columns = append(table.Columns, Column{Name: c.Name, Type: c.Type, Secret: c.Secret, Key: c.Key})
		}
		if err := d.treat(ctx, t, &table); err != nil {
			return nil, err
		}
		list = append(list, table)
	}
	return list, nil
}

const treatedClear = "clear"

// treat fills in what the configuration and the publication do to a table.
func (d *database) treat(ctx context.Context, t replication.Table, table *TableColumns) error {
	publications, publication := d.o.Survey.Publications, ""
	if d.o.Existing {
		publication = publications.Publication
	}
	unsent, err := replication.UnsentColumns(ctx, d.conn, t.OID, publication)
	if err != nil {
		return err
	}
	var names []string
	for _, c := range table.Columns {
		names = append(names, c.Name)
	}
	rules, outbox := d.preview.Columns.Of(t.OID, table.Table, names), d.o.isOutbox(table.Table)
	if !outbox {
		table.Topic, table.Filter = d.preview.TableTopic(t.Schema, t.Name), d.preview.Filters[t.OID]
	}
	var withheld []checkpoint.SecretColumn
	if b := d.preview.Started.Bindings; b != nil {
		withheld = slices.Collect(maps.Values(b.Secrets[t.OID]))
	}
	for i := range table.Columns {
		c := &table.Columns[i]
		switch mask, masked := rules.Masks[c.Name]; {
		case outbox:
			c.Treatment = "event"
		case slices.Contains(unsent, c.Name):
			c.Treatment = "not published"
		case masked && (rules.Include == nil || glob.AnyColumn(rules.Include, c.Name)):
			c.Treatment, c.Mask = "masked", mask.String()
		case rules.Hides(c.Name):
			c.Treatment = "excluded"
		case slices.Contains(withheld, checkpoint.SecretColumn{Name: c.Name}):
			c.Treatment = "withheld"
		default:
			c.Treatment = treatedClear
		}
	}
	return nil
}

// FormatColumns returns the text form of check --columns.
func FormatColumns(tables []TableColumns) string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for _, t := range tables {
		head := t.Table + " -> " + cmp.Or(t.Topic, "events, as its outbox entry defines them")
		if t.Filter != "" {
			head += ", only rows where " + strings.ReplaceAll(t.Filter, "\n", "")
		}
		if t.SetAside != "" {
			head += "; not sent for now: " + t.SetAside
		}
		_, _ = fmt.Fprintln(w, quoting.Terminal(head)) // a strings.Builder does not fail
		for _, c := range t.Columns {
			note := c.Treatment
			if c.Mask != "" {
				note += " (" + c.Mask + ")"
			} else if c.Secret && c.Treatment == treatedClear {
				note += ", and looks like a secret"
			}
			_, _ = fmt.Fprintf(w, "  %s\t%s\t%s\n", quoting.Terminal(c.Name), quoting.Terminal(c.Type), note)
		}
		_, _ = fmt.Fprintln(w)
	}
	_ = w.Flush()
	return b.String()
}
