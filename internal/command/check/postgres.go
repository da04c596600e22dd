package check

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
)

// database checks PostgreSQL.
type database struct {
	section
	o     Options
	conn  *replication.Conn
	kafka *kafka.Client // nil if Kafka is unreachable

	facts    replication.Facts
	refused  bool // by Start.Facts
	preview  survey.Preview
	summary  *Summary
	rowSizes map[uint32]int // bytes of the largest sampled row, by table
}

// check leaves d.conn open.
func (d *database) check(ctx context.Context, store *kafka.Store) {
	var err error
	if d.conn, err = d.o.Source(ctx); d.failed(problem.WithID("postgres-unreachable", err)) {
		return
	}
	if d.failed(limitStatements(ctx, d.conn)) {
		return
	}
	d.facts, err = d.o.Start.Facts(ctx, d.conn, store)
	db := d.facts.Database
	if d.refused = d.failed(err); d.refused && db.Name == "" {
		return
	}
	server := cmp.Or(db.SystemID, d.conn.PgConn().Conn().RemoteAddr().String()) // a service may hide the identifier
	d.add("postgres-reachable", OK,
		"PostgreSQL %d.%d, database %s, role %s", db.Version/10000, db.Version%10000, db.Name, db.Role.Name).
		database = server + "/" + db.Name
	d.failed(d.checkConnections(ctx, d.conn, "source.dsn"))
	d.failed(d.checkPrimary(ctx))
	if !d.o.Polling {
		if err == nil {
			d.add("replication-works", OK,
				"wal_level is %s, and a replication connection works without a pooler in between", db.WALLevel)
		}
		if store == nil && d.facts.SlotFound {
			d.add("slot-not-compared", Warning,
				"slot %s was not compared with the checkpoint, which cannot be read", d.facts.SlotName)
		}
		d.checkRelease()
		settings, err := d.readSettings(ctx)
		d.failed(err)
		d.failed(d.checkCapacity(ctx, settings.service.reserve))
		d.failed(d.checkFailoverSlots(ctx))
		d.failed(d.checkCatchUp(ctx))
		d.failed(d.checkRetention(ctx))
		d.failed(problem.WithID("replica-unusable", d.checkReplica(ctx)))
		// These two are last, because they adapt the remedies.
		if err == nil {
			d.checkSettings(settings)
		}
		d.failed(d.checkPatroni(ctx))
	}
	d.area = areaTables
	postgres.ReadTogether(d.conn, nil) // until the connection ends: the checks share what they read about tables
	d.checkTables(ctx)
	d.failed(d.checkSenders(ctx))
	d.failed(d.checkNewTables(ctx))
	if !d.o.Polling {
		d.failed(d.checkKeySchemas(ctx, d.conn, d.o, db.Role, d.preview))
		d.failed(d.checkFormats(ctx))
		d.failed(d.checkGuard(ctx))
		d.failed(d.checkExtensions(ctx))
	}
	d.failed(d.noteOwners(ctx))
	if len(d.preview.Tables)+len(d.preview.NotSelected) == 0 {
		return
	}
	columns, err := d.listColumns(ctx)
	d.failed(err)
	if d.summary, err = d.summarize(ctx); !d.failed(err) {
		d.summary.Columns = columns
	}
}

func limitStatements(ctx context.Context, conn *replication.Conn) error {
	return postgres.Set(ctx, conn, postgres.Settings{"statement_timeout": "30s", "lock_timeout": "5s"})
}

func (d *database) checkPrimary(ctx context.Context) error {
	if d.o.Primary == nil {
		return nil
	}
	conn, err := d.o.Primary(ctx)
	if err != nil {
		return problem.WithID("primary-unreachable", fmt.Errorf("source.primary-dsn: %w", err))
	}
	defer func() { _ = conn.Close(ctx) }() // nothing was written
	return d.checkConnections(ctx, conn, "source.primary-dsn")
}

func (d *database) checkRelease() {
	const upgrade = "upgrade to the latest minor release"
	switch db := d.facts.Database; {
	case slices.Contains([]int{140018, 150013, 160009, 170005}, db.Version):
		f := d.add("release-fails-decoding", Warning,
			`in this release, decoding may fail with "invalid memory alloc request size"`)
		f.Remedy, f.Restart = upgrade, true
	case db.KeepsUnpublished():
		f := d.add("release-skips-changes", Warning,
			"this release may skip changes of a newly published table; walrelay works around that")
		f.Remedy, f.Restart = upgrade, true
	}
}

func (d *database) checkRetention(ctx context.Context) error {
	wal, err := replication.ReadWALRetention(ctx, d.conn)
	if err != nil {
		return err
	}
	d.judgeRetention(wal)
	return d.checkReplay(ctx, wal)
}

func (d *database) judgeRetention(wal replication.WALRetention) {
	resize := func(id problem.ID, format string, args ...any) {
		d.add(id, Warning, format, args...).
			suggestSetting("choose what the disk can hold, such as ", "max_slot_wal_keep_size", "'50GB'")
	}
	switch limit := d.facts.Database.MaxSlotKeep; {
	case wal.MaxKeep < 0:
		resize("wal-retention-unlimited", "max_slot_wal_keep_size is unlimited: a stopped connector can fill the disk")
	case wal.MaxKeep < max(1<<30, d.o.Anchor.WAL):
		resize("wal-retention-small", "max_slot_wal_keep_size is only %s: a short outage can lose the slot", limit)
	default:
		d.add("wal-retention-limited", OK, "max_slot_wal_keep_size is %s", limit)
	}
	if wal.IdleTimeout > 0 {
		d.add("slot-idle-timeout", Warning,
			"idle_replication_slot_timeout is %s: a longer outage loses the slot", wal.IdleTimeout).
			fixBySetting("idle_replication_slot_timeout", "0")
	}
	switch s := d.facts.Slot; s.WALStatus {
	case "unreserved":
		resize("slot-about-to-be-lost", "slot %s exceeds max_slot_wal_keep_size and is about to be lost", s.Name)
	case "reserved", "extended":
		retained := max(wal.WALEnd, s.RestartLSN) - s.RestartLSN
		d.add("slot-retains-wal", OK, "slot %s retains %d MiB of WAL", s.Name, uint64(retained>>20))
	}
}

func alterSystem(c checkpoint.ServerChange) string {
	return "ALTER SYSTEM SET " + c.Setting + " = " + c.Value
}

// suggestSetting keeps two statements apart. Sent as one command, as by psql -c, they form a transaction, which
// ALTER SYSTEM refuses.
func (f *Finding) suggestSetting(preface, setting, value string) {
	f.preface, f.change = preface, checkpoint.ServerChange{Setting: setting, Value: value}
	f.SetRemedy(preface + problem.Run(alterSystem(f.change)) + ", then run " + problem.Run("SELECT pg_reload_conf()"))
}

func (f *Finding) fixBySetting(setting, value string) {
	f.suggestSetting("", setting, value)
	f.Fix = alterSystem(f.change) + "; SELECT pg_reload_conf()"
}

// service is a managed PostgreSQL service, on which ALTER SYSTEM is not allowed.
type service struct {
	name    string
	sign    string // a setting or a role that exists only there
	logical string // how to enable logical decoding

	id      problem.ID // of the warning
	warning string
	reserve reserve
}

const setWALLevel = "set the parameter wal_level = logical"

var services = []service{
	{
		name: "Amazon RDS or Aurora", sign: "rds.logical_replication",
		logical: "set rds.logical_replication = 1 in the parameter group",
	},
	{name: "AlloyDB", sign: "alloydb.logical_decoding", logical: "set the flag alloydb.logical_decoding = on"},
	{name: "Cloud SQL", sign: "cloudsql.logical_decoding", logical: "set the flag cloudsql.logical_decoding = on"},
	{
		name: "Azure", sign: "azure.extensions", logical: "set the server parameter wal_level = logical",
		id:      "azure-failover-loses-slot",
		warning: "up to PostgreSQL 16, a failover loses the slot unless pg_failover_slots is enabled",
		reserve: reserve{"Azure's high availability", 4, "slot_type = 'physical'"},
	},
	{
		name: "Neon", sign: "neon.timeline_id", logical: "enable logical replication in the project's settings",
		id:      "neon-drops-inactive-slots",
		warning: "inactive slots are dropped after about 40 hours, and restoring a branch drops all slots",
	},
	{
		name: "Supabase", sign: "supabase_admin", logical: setWALLevel,
		reserve: reserve{"Supabase's Realtime", 2, "slot_name ~ '^supabase_realtime'"},
	},
	{name: "Crunchy Bridge", sign: "crunchy_superuser", logical: setWALLevel},
}

// neonSlotAge is a little less than the age at which Neon drops a slot, because it needs 10,000 snapshot files.
const neonSlotAge = 40 * time.Hour

// serverSettings describes the server.
type serverSettings struct {
	values   map[string]string
	standbys bool
	service  service // zero if none is recognized
}

func (d *database) readSettings(ctx context.Context) (s serverSettings, _ error) {
	var roles []string
	err := postgres.QueryRow(ctx, d.conn, `
SELECT EXISTS (SELECT FROM pg_catalog.pg_replication_slots WHERE slot_type = 'physical' AND NOT temporary),
       ARRAY(SELECT rolname::text FROM pg_catalog.pg_roles),
       json_object_agg(name, setting) FROM pg_catalog.pg_settings`).Scan(&s.standbys, &roles, &s.values)
	if err != nil {
		return s, fmt.Errorf("read settings: %w", err)
	}
	for _, known := range services {
		if _, found := s.values[known.sign]; found || slices.Contains(roles, known.sign) {
			s.service = known
			break
		}
	}
	return s, nil
}

// checkSettings checks readiness for a failover, and adapts the fixes found so far to a managed service.
func (d *database) checkSettings(s serverSettings) {
	if s.standbys && s.values["synchronized_standby_slots"] == "" {
		d.add("failover-may-lose-slot", Warning,
			"the server has standbys, and a failover may lose the slot or delivered commits").
			Remedy = "on PostgreSQL 17 or later, set synchronized_standby_slots here, and sync_replication_slots and " +
			"hot_standby_feedback on the standbys (CloudNativePG: synchronizeLogicalDecoding); " +
			"see docs/how-to/high-availability.md"
	}
	d.checkFeedback(s.values)
	if s.service.name != "" {
		d.adapt(s.service)
	}
}

// checkFeedback warns if vacuum on the primary can invalidate a slot on this standby.
func (d *database) checkFeedback(settings map[string]string) {
	switch {
	case !d.facts.Database.InRecovery:
	case settings["hot_standby_feedback"] != "on":
		d.add("standby-feedback-off", Warning,
			"hot_standby_feedback is off on this standby: the next vacuum of the primary's catalogs "+
				"can invalidate the slot").fixBySetting("hot_standby_feedback", "on")
	case settings["primary_slot_name"] == "":
		d.add("standby-without-slot", Warning,
			"this standby has no physical slot: while it is disconnected, hot_standby_feedback does not "+
				"protect the slot").Remedy = "create a physical slot on the primary, and set primary_slot_name to it here"
	}
}

func (d *database) adapt(s service) {
	for i := range d.found {
		f := &d.found[i]
		switch c := f.change; {
		case c.Setting == "wal_level":
			f.Fix, f.Remedy = "", s.name+": "+s.logical
		case c.Setting != "":
			f.Fix, f.Remedy = "", s.name+": "+f.preface+"set the parameter "+c.Setting+" = "+c.Value
		case c.ReplicationRole != "" && strings.HasPrefix(s.sign, "rds."):
			f.Fix, f.Remedy = "GRANT rds_replication TO "+replication.SQLName(c.ReplicationRole), ""
		}
	}
	if s.name == "Neon" && d.o.Anchor.Enabled() && d.o.Anchor.Time > neonSlotAge {
		d.add("neon-limits-replay", Warning,
			"Neon drops a slot that is about 42 hours behind, so the anchor slot cannot keep "+
				"replay.retain-time: %s", d.o.Anchor.Time).Remedy = "lower replay.retain-time to 36h"
	}
	if s.warning != "" {
		d.add(s.id, Warning, "%s: %s", s.name, s.warning)
	}
}
