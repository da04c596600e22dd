package check

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/internal/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/pgsession"
	"github.com/walrelay/walrelay/internal/survey"
	"github.com/walrelay/walrelay/replication"
)

// database checks PostgreSQL.
type database struct {
	section
	o     Options
	conn  *replication.Conn
	kafka *kafka.Client // nil if Kafka is unreachable

	facts    replication.Facts
	preview  survey.Preview
	summary  *Summary
	rowSizes map[uint32]int // bytes of the largest sampled row, by table
}

func (d *database) check(ctx context.Context, store *kafka.Store) {
	var err error
	if d.conn, err = d.o.Source(ctx); d.failed(err) {
		return
	}
	defer func() { _ = d.conn.Close(ctx) }() // nothing was written
	if d.failed(pgsession.Set(ctx, d.conn, pgsession.Settings{"statement_timeout": "30s", "lock_timeout": "5s"})) {
		return
	}
	d.facts, err = d.o.Start.Facts(ctx, d.conn, store)
	db := d.facts.Database
	if d.failed(err) && db.Name == "" {
		return
	}
	server := cmp.Or(db.SystemID, d.conn.PgConn().Conn().RemoteAddr().String()) // a service may hide the identifier
	d.add(OK, "PostgreSQL %d.%d, database %s, role %s", db.Version/10000, db.Version%10000, db.Name, db.Role.Name).
		database = server + "/" + db.Name
	d.failed(d.checkConnections(ctx, d.conn, "source.dsn"))
	d.failed(d.checkPrimary(ctx))
	if !d.o.Polling {
		if err == nil {
			d.add(OK, "wal_level is %s, and a replication connection works without a pooler in between", db.WALLevel)
		}
		if store == nil && d.facts.SlotFound {
			d.add(Warning, "slot %s was not compared with the checkpoint, which cannot be read", d.facts.SlotName)
		}
		if d.facts.SlotFound {
			d.add(OK, "%s", d.o.Defaults)
		}
		d.checkRelease()
		d.failed(d.checkCapacity(ctx))
		d.failed(d.checkCatchUp(ctx))
		d.failed(d.checkRetention(ctx))
		d.failed(d.checkSynchronous(ctx))
		d.failed(d.checkReplica(ctx))
		// These two are last, because they adapt the remedies.
		d.failed(d.checkSettings(ctx))
		d.failed(d.checkPatroni(ctx))
	}
	d.area = areaTables
	d.checkTables(ctx)
	d.failed(d.checkSenders(ctx))
	d.failed(d.checkNewTables(ctx))
	if !d.o.Polling {
		d.failed(d.checkKeySchemas(ctx, d.conn, d.o, db.Role.Name, d.preview))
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

func (d *database) checkPrimary(ctx context.Context) error {
	if d.o.Primary == nil {
		return nil
	}
	conn, err := d.o.Primary(ctx)
	if err != nil {
		return fmt.Errorf("source.primary-dsn: %w", err)
	}
	defer func() { _ = conn.Close(ctx) }() // nothing was written
	return d.checkConnections(ctx, conn, "source.primary-dsn")
}

func (d *database) checkRelease() {
	const upgrade = "upgrade to the latest minor release"
	switch db := d.facts.Database; {
	case slices.Contains([]int{140018, 150013, 160009, 170005}, db.Version):
		f := d.add(Warning, `in this release, decoding may fail with "invalid memory alloc request size"`)
		f.Remedy, f.Restart = upgrade, true
	case db.KeepsUnpublished():
		f := d.add(Warning, "this release may skip changes of a newly published table; walrelay works around that")
		f.Remedy, f.Restart = upgrade, true
	}
}

// replayNeeds is how many slots, and how many walsenders, a replay uses while it finds its range.
const replayNeeds = 2

// checkCapacity counts free slots and walsenders. The start itself refuses if no slot is free.
func (d *database) checkCapacity(ctx context.Context) error {
	f, db := d.facts, d.facts.Database
	var senders int // the walsender of this check may still be exiting
	err := d.conn.QueryRow(ctx, `SELECT count(*) FROM pg_catalog.pg_stat_replication WHERE application_name <> $1`,
		d.o.AppName).Scan(&senders)
	if err != nil {
		return fmt.Errorf("count walsenders: %w", err)
	}
	const standbysFirst = "; raise it on each standby server first, or recovery pauses there"
	raise := func(status, setting string, used, limit int, effect string) {
		f := d.add(status, "%d of %s = %d are in use: %s", used, setting, limit, effect)
		f.change = advise.ServerChange{Setting: setting, Value: fmt.Sprint(used + replication.SpareSlots)}
		f.Fix, f.Restart = alterSystem(f.change), true
	}
	spare := db.MaxSlots - db.Slots
	if !f.SlotFound {
		spare--
	}
	forReplay := spare
	if !f.AnchorFound {
		forReplay--
	}
	switch {
	case db.MaxSlots == 0:
		raise(Problem, "max_replication_slots", db.Slots, db.MaxSlots, "the connector needs a slot")
	case spare == 0 && d.o.Anchor.Enabled() && !f.AnchorFound:
		raise(Warning, "max_replication_slots", db.Slots, db.MaxSlots, "none is left for the anchor slot and replay")
	case spare >= 0 && d.o.Anchor.Enabled() && forReplay < replayNeeds:
		raise(Warning, "max_replication_slots", db.Slots, db.MaxSlots, "a replay needs two beside the connector's two")
	case spare >= 0:
		d.add(OK, "%d of max_replication_slots = %d are in use", db.Slots, db.MaxSlots)
	}
	switch free := db.MaxWALSenders - senders; {
	case free < 1:
		raise(Problem, "max_wal_senders", senders, db.MaxWALSenders, "the connector needs a walsender"+standbysFirst)
	case free == 1:
		raise(Warning, "max_wal_senders", senders, db.MaxWALSenders,
			"none is left for a standby instance or replay"+standbysFirst)
	case free <= replayNeeds && d.o.Anchor.Enabled():
		raise(Warning, "max_wal_senders", senders, db.MaxWALSenders,
			"a replay needs two beside the connector's own"+standbysFirst)
	default:
		d.add(OK, "%d of max_wal_senders = %d are in use by others", senders, db.MaxWALSenders)
	}
	return nil
}

func (d *database) checkRetention(ctx context.Context) error {
	wal, err := replication.ReadWALRetention(ctx, d.conn)
	if err != nil {
		return err
	}
	resize := func(format string, args ...any) {
		d.add(Warning, format, args...).
			suggestSetting("choose what the disk can hold, such as ", "max_slot_wal_keep_size", "'50GB'")
	}
	switch limit := d.facts.Database.MaxSlotKeep; {
	case wal.MaxKeep < 0:
		resize("max_slot_wal_keep_size is unlimited: a stopped connector can fill the disk")
	case wal.MaxKeep < max(1<<30, d.o.Anchor.WAL):
		resize("max_slot_wal_keep_size is only %s: a short outage can lose the slot", limit)
	default:
		d.add(OK, "max_slot_wal_keep_size is %s", limit)
	}
	if wal.IdleTimeout > 0 {
		d.add(Warning, "idle_replication_slot_timeout is %s: a longer outage loses the slot", wal.IdleTimeout).
			fixBySetting("idle_replication_slot_timeout", "0")
	}
	switch s := d.facts.Slot; s.WALStatus {
	case "unreserved":
		resize("slot %s exceeds max_slot_wal_keep_size and is about to be lost", s.Name)
	case "reserved", "extended":
		retained := max(wal.WALEnd, s.RestartLSN) - s.RestartLSN
		d.add(OK, "slot %s retains %d MiB of WAL", s.Name, uint64(retained>>20))
	}
	return d.checkReplay(ctx, wal)
}

func (d *database) checkSynchronous(ctx context.Context) error {
	warning, err := replication.SynchronousWarning(ctx, d.conn, d.o.AppName)
	if warning != "" {
		d.add(Warning, "%s", warning)
	} else if err == nil {
		d.add(OK, "synchronous_standby_names does not make commits wait for walrelay")
	}
	return err
}

func alterSystem(c advise.ServerChange) string {
	return "ALTER SYSTEM SET " + c.Setting + " = " + c.Value
}

// suggestSetting keeps two statements apart. Sent as one command, as by psql -c, they form a transaction, which
// ALTER SYSTEM refuses.
func (f *Finding) suggestSetting(preface, setting, value string) {
	f.preface, f.change = preface, advise.ServerChange{Setting: setting, Value: value}
	f.setRemedy(preface + problem.Run(alterSystem(f.change)) + ", then run " + problem.Run("SELECT pg_reload_conf()"))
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
	warning string
}

var services = []service{
	{"Amazon RDS or Aurora", "rds.logical_replication", "set rds.logical_replication = 1 in the parameter group", ""},
	{"AlloyDB", "alloydb.logical_decoding", "set the flag alloydb.logical_decoding = on", ""},
	{"Cloud SQL", "cloudsql.logical_decoding", "set the flag cloudsql.logical_decoding = on", ""},
	{"Azure", "azure.extensions", "set the server parameter wal_level = logical",
		"up to PostgreSQL 16, a failover loses the slot unless pg_failover_slots is enabled"},
	{"Neon", "neon.timeline_id", "enable logical replication in the project's settings",
		"inactive slots are dropped after about 40 hours, and restoring a branch drops all slots"},
	{"Supabase", "supabase_admin", "set the parameter wal_level = logical", ""},
	{"Crunchy Bridge", "crunchy_superuser", "set the parameter wal_level = logical", ""},
}

// neonSlotAge is a little less than the age at which Neon drops a slot, because it needs 10,000 snapshot files.
const neonSlotAge = 40 * time.Hour

// checkSettings checks readiness for a failover, and adapts the fixes found so far to a managed service.
func (d *database) checkSettings(ctx context.Context) error {
	var standbys bool
	var roles []string
	var settings map[string]string
	err := d.conn.QueryRow(ctx, `
SELECT EXISTS (SELECT FROM pg_catalog.pg_replication_slots WHERE slot_type = 'physical' AND NOT temporary),
       ARRAY(SELECT rolname::text FROM pg_catalog.pg_roles),
       json_object_agg(name, setting) FROM pg_catalog.pg_settings`).Scan(&standbys, &roles, &settings)
	if err != nil {
		return fmt.Errorf("read settings: %w", err)
	}
	if standbys && settings["synchronized_standby_slots"] == "" {
		d.add(Warning, "the server has standbys, and a failover may lose the slot or delivered commits").
			Remedy = "on PostgreSQL 17 or later, set synchronized_standby_slots here, and sync_replication_slots and " +
			"hot_standby_feedback on the standbys (CloudNativePG: synchronizeLogicalDecoding); see docs/failover.md"
	}
	d.checkFeedback(settings)
	for _, s := range services {
		if _, found := settings[s.sign]; found || slices.Contains(roles, s.sign) {
			d.adapt(s)
			break
		}
	}
	return nil
}

// checkFeedback warns if vacuum on the primary can invalidate a slot on this standby.
func (d *database) checkFeedback(settings map[string]string) {
	switch {
	case !d.facts.Database.InRecovery:
	case settings["hot_standby_feedback"] != "on":
		d.add(Warning, "hot_standby_feedback is off on this standby: the next vacuum of the primary's catalogs "+
			"can invalidate the slot").fixBySetting("hot_standby_feedback", "on")
	case settings["primary_slot_name"] == "":
		d.add(Warning, "this standby has no physical slot: while it is disconnected, hot_standby_feedback does not "+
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
		d.add(Warning, "Neon drops a slot that is about 42 hours behind, so the anchor slot cannot keep "+
			"replay.retain-time: %s", d.o.Anchor.Time).Remedy = "lower replay.retain-time to 36h"
	}
	if s.warning != "" {
		d.add(Warning, "%s: %s", s.name, s.warning)
	}
}
