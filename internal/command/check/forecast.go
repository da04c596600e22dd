package check

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/capture/membership"
	"github.com/walrelay/walrelay/internal/capture/partitions"
	"github.com/walrelay/walrelay/internal/capture/policy"
	"github.com/walrelay/walrelay/internal/capture/survey"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// forecast predicts what the connector reads after a migration. It runs the connector's own watchers: one catalog poll
// before the migration, and one inside its transaction.
type forecast struct {
	spec       connector.Spec
	members    *membership.View
	partitions *partitions.Watcher

	tables   []snapshot.Table // captured, at the last poll
	findings []membership.Finding
	changes  []partitions.Change
}

func newForecast(spec connector.Spec) *forecast {
	return &forecast{
		spec: spec, partitions: partitions.NewWatcher(),
		members: membership.NewView(checkpoint.Checkpoint{}, membership.NewRules(spec.Router)),
	}
}

// poll compares the catalog with the previous poll.
func (f *forecast) poll(ctx context.Context, conn *replication.Conn, preview survey.Preview) error {
	publications := f.spec.PublicationNames()
	published, err := snapshot.Tables(ctx, conn, publications)
	if err != nil {
		return err
	}
	byOID, captured := map[uint32]snapshot.Published{}, map[string]bool{}
	for _, p := range published {
		byOID[p.OID] = p
	}
	for _, t := range f.tables {
		captured[t.String()] = true
	}
	f.tables = nil
	for _, t := range preview.Tables {
		aside := slices.ContainsFunc(preview.SetAside, func(a survey.SetAside) bool { return a.Table == t.String() })
		if aside || glob.Any(f.spec.Publications.Outbox, t.String()) {
			continue
		}
		if p, ok := byOID[t.OID]; ok {
			f.tables = append(f.tables, p.Table(glob.Value(f.spec.Router.Keys, t.String())))
		} else if captured[t.String()] && !f.spec.Existing {
			f.tables = append(f.tables, snapshot.Table{OID: t.OID, Schema: t.Schema, Name: t.Name, Estimate: -1})
		}
	}
	report, err := f.members.Poll(ctx, republished{membership.NewCatalog(conn, f.spec.Slot, publications)}, f.tables)
	if err != nil {
		return err
	}
	f.members = report.Stored()
	if f.findings = report.Findings(); !report.Complete() {
		return errors.New("inspect the altered tables: another session holds a lock")
	}
	f.changes, err = f.partitions.Poll(ctx, partitions.NewCatalog(conn, publications, time.Now()), f.tables)
	return err
}

// republished is the catalog after the connector has added the missing tables to its managed publication.
type republished struct{ membership.Catalog }

// Members implements membership.Catalog.
func (r republished) Members(ctx context.Context, tables []uint32) (replication.Members, error) {
	m, err := r.Catalog.Members(ctx, tables)
	for oid, member := range m.List {
		if member.Entries == nil {
			member.Entries = []checkpoint.Entry{{Sends: "i"}}
			m.List[oid] = member
		}
	}
	return m, err
}

func (f *forecast) table(oid uint32) snapshot.Table {
	return f.tables[slices.IndexFunc(f.tables, func(t snapshot.Table) bool { return t.OID == oid })]
}

// reportReads adds what the connector will read. changed has the tables in doubt whose rows could be compared.
func (t *trial) reportReads(changed map[uint32]bool) {
	f := t.forecast
	for _, found := range f.findings {
		table := f.table(found.OID)
		differs, known := changed[found.OID]
		origin := policy.Detected
		if found.InDoubt && !differs {
			origin = policy.Doubted
		}
		switch facts, _ := t.factsOf(table); {
		case found.MayBeTruncate && t.truncated[found.OID]:
		case !facts.Wanted:
			t.add(Warning, "the topic of %s will be marked as stale, because snapshots of the table are off: %s",
				table, found.Why)
		case origin == policy.Detected, policy.Decide(origin, facts) != policy.Compare:
			t.add(Warning, "table %s %s: %s", table, t.describeReread(table), found.Why)
		case known:
			t.add(OK, "table %s will be compared with its topic; no value changes, so nothing is sent", table)
		default:
			t.add(Warning, "table %s will be compared with its topic, because %s; if they differ, it %s",
				table, found.Why, t.describeReread(table))
		}
	}
	for _, c := range f.changes {
		table := f.table(c.Root)
		read, lost := c.Findings(t.truncated[c.Root])
		if facts, _ := t.factsOf(table); len(read) > 0 && policy.Decide(policy.Attached, facts).Reads() {
			t.add(OK, "table %s gets partitions whose rows will be read: %s", table, strings.Join(read, ", "))
		} else if len(read) > 0 {
			t.add(Warning, "table %s gets partitions whose rows will not be sent: %s", table, strings.Join(read, ", "))
		}
		switch setting := glob.Value(f.spec.DroppedPartitions, table.String()); {
		case len(lost) == 0:
		case setting == partitions.Keep:
			t.add(OK, "table %s loses rows that its topic is set to keep, those of %s", table, strings.Join(lost, ", "))
		case setting == partitions.Delete && table.Key != nil:
			t.add(Warning, "table %s %s, to delete the rows of %s", table, t.describeReread(table), strings.Join(lost, ", "))
		default:
			t.add(Warning, "table %s loses rows that will stay in its topic, those of %s", table, strings.Join(lost, ", "))
		}
	}
}

// factsOf returns what the connector will decide by, and the table's rows. It assumes that no other connector writes to
// a topic that is not declared as shared.
func (t *trial) factsOf(table snapshot.Table) (f policy.Facts, rows int64) {
	spec := t.forecast.spec
	f = policy.Facts{
		Wanted: spec.Snapshot.ReadsTable(table.Schema, table.Name), Compares: membership.CanCompare(spec.Router),
		Keyed: table.Key != nil, KeepsRows: policy.KeepsRows(spec.Router.Skip), Partial: !table.Whole,
	}
	f.MayTruncate, _ = spec.Router.MayTruncate("", table.Schema, table.Name, f.Keyed) // it asks nobody, so cannot fail
	rows, f.AboveLimit = policy.AboveLimit(table.Estimate, t.facts.Checkpoint.Tables[table.OID], spec.Snapshot.RereadLimit)
	return f, rows
}

func (t *trial) describeReread(table snapshot.Table) string {
	facts, rows := t.factsOf(table)
	switch decided := policy.Decide(policy.Detected, facts); {
	case decided == policy.Mark:
		return "will have a stale topic, because it has no key and the configuration rules out a truncate"
	case decided == policy.AskApproval:
		return fmt.Sprintf("needs a re-read of about %d rows, which will wait for walrelay snapshot --approve", rows)
	case rows > 0:
		return fmt.Sprintf("will be read again (about %d rows)", rows)
	}
	return "will be read again"
}
