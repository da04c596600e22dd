package hosting

import (
	"fmt"
	"strings"
)

// The SQLSTATEs with which services refuse a function.
const (
	NotSupported = "0A000"
	TurnedOff    = "55000"
)

// Refused is in the message of every refusal that Refuse has set up.
const Refused = "is refused by the service"

// Refuse returns a script for a superuser. Afterwards each call of these functions fails in the database, but only if
// it is evaluated. Each function stays available as real_NAME.
func Refuse(sqlstate string, functions ...string) string {
	var script strings.Builder
	for _, name := range functions {
		script.WriteString(replaceFunction(name, raise(sqlstate, name)))
	}
	return script.String()
}

func raise(sqlstate, function string) string {
	return fmt.Sprintf("RAISE USING ERRCODE = '%s', MESSAGE = '%s() %s';", sqlstate, function, Refused)
}

func replaceFunction(name, body string) string {
	return fmt.Sprintf(`DO $do$ DECLARE f oid := 'pg_catalog.%[1]s'::regproc; BEGIN
  ALTER FUNCTION pg_catalog.%[1]s RENAME TO real_%[1]s;
  EXECUTE format('CREATE FUNCTION pg_catalog.%[1]s(%%s) RETURNS %%s LANGUAGE plpgsql AS %%L',
    pg_get_function_arguments(f), pg_get_function_result(f), $body$ BEGIN %[2]s END $body$);
END $do$;
`, name, body)
}

// Aurora returns a script for a superuser that makes one database refuse what Amazon Aurora is reported to refuse. It
// also refuses the functions about WAL files and the control file, of which that is not known. A standby's functions
// still work on a standby. logical is rds.logical_replication, and must agree with the server's wal_level.
func Aurora(logical bool) string {
	script := "CREATE FUNCTION pg_catalog.aurora_version() RETURNS text LANGUAGE sql AS $$ SELECT '17.4.0' $$;\n"
	for _, name := range []string{
		"pg_last_xact_replay_timestamp", "pg_last_wal_receive_lsn", "pg_last_wal_replay_lsn", "pg_is_wal_replay_paused",
	} {
		onStandby := "IF pg_catalog.pg_is_in_recovery() THEN RETURN pg_catalog.real_" + name + "(); END IF; "
		script += replaceFunction(name, onStandby+raise(NotSupported, name))
	}
	script += Refuse(NotSupported,
		"pg_walfile_name", "pg_control_checkpoint", "pg_control_recovery", "pg_control_system", "pg_stat_get_wal")
	if !logical {
		script += Refuse(TurnedOff, "pg_current_wal_lsn", "pg_current_wal_insert_lsn", "pg_current_wal_flush_lsn")
	}
	// A view keeps calling the function that was renamed.
	return script + `SET allow_system_table_mods = on;
CREATE OR REPLACE VIEW pg_catalog.pg_stat_wal AS SELECT * FROM pg_catalog.pg_stat_get_wal();
RESET allow_system_table_mods;
`
}
