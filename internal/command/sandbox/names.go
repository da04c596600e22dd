package sandbox

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/replication"
)

// This file lets a migration name production's publications and role, as the advice of check does.

// usualRole is the role of the manual. It is assumed if the whole DSN is a secret.
const usualRole = "walrelay"

// standInSQL is the body of an event trigger, and takes the lists of publications and roles. It creates one when a
// statement first names it. Creating them in advance would break a set-up that creates them itself, as a dump does.
const standInSQL = `
DECLARE n text; words text[] := regexp_split_to_array(current_query(), '[\s;,"'']+');
BEGIN
  FOREACH n IN ARRAY ARRAY[%s]::text[] LOOP
    CONTINUE WHEN n <> ALL (words) OR current_query() ~* 'CREATE\s+PUBLICATION';
    IF NOT EXISTS (SELECT FROM pg_publication WHERE pubname = n) THEN
      EXECUTE format('CREATE PUBLICATION %%I WITH (publish = insert)', n);
    END IF;
  END LOOP;
  FOREACH n IN ARRAY ARRAY[%s]::text[] LOOP
    CONTINUE WHEN n <> ALL (words) OR current_query() ~* 'CREATE\s+(ROLE|USER)';
    IF NOT EXISTS (SELECT FROM pg_roles WHERE rolname = n) THEN EXECUTE format('CREATE ROLE %%I', n); END IF;
  END LOOP;
END`

// standInTriggerSQL hides the trigger from pg_dump, with which Rails writes the application's structure.sql.
const standInTriggerSQL = `
CREATE FUNCTION pg_catalog.walrelay_dev() RETURNS event_trigger
  LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog AS %s;
CREATE EVENT TRIGGER walrelay_dev ON ddl_command_start
  WHEN TAG IN ('ALTER PUBLICATION', 'GRANT', 'REVOKE', 'ALTER DEFAULT PRIVILEGES')
  EXECUTE FUNCTION pg_catalog.walrelay_dev();
ALTER EXTENSION plpgsql ADD EVENT TRIGGER walrelay_dev`

// chooseNames names the slots and publications. In a temporary database, it also installs the trigger.
func chooseNames(ctx context.Context, conn *pgx.Conn, o Options, all []*supervisor) error {
	var taken, publications, roles []string
	err := conn.QueryRow(ctx, "SELECT ARRAY(SELECT pubname::text FROM pg_catalog.pg_publication)").Scan(&taken)
	if err != nil {
		return fmt.Errorf("list publications: %w", err)
	}
	for _, v := range all {
		production := config.ReadProductionNames(v.file.Text, os.LookupEnv)
		roles = append(roles, quoting.SQLString(cmp.Or(production.Role, usualRole)))
		if v.config.Source.Mode == config.ModePolling {
			continue
		}
		v.slot = config.TemporarySlotPrefix + strings.ToLower(rand.Text()[:8])
		v.publication = v.choosePublication(production, taken)
		for _, name := range publicationsOf(v.publication) {
			taken, publications = append(taken, name), append(publications, quoting.SQLString(name))
		}
	}
	if o.DSN != "" || len(o.Files) == 0 {
		return nil
	}
	body := fmt.Sprintf(standInSQL, strings.Join(publications, ", "), strings.Join(roles, ", "))
	if _, err := conn.Exec(ctx, fmt.Sprintf(standInTriggerSQL, quoting.SQLBody(body))); err != nil {
		return fmt.Errorf("prepare the database for production's names: %w", err)
	}
	return nil
}

// choosePublication returns production's name if dev may create and drop that publication, and otherwise the slot's.
func (v *supervisor) choosePublication(production config.ProductionNames, taken []string) string {
	name := cmp.Or(production.Publication, v.config.Source.Publication)
	switch {
	case v.file.Text == nil:
		return v.slot
	case slices.Contains(taken, name), slices.Contains(taken, name+replication.InsertSuffix):
	case production.Existing && v.o.DSN != "": // the set-up may create it, and the developer keeps that
	case production.Existing && v.o.Setup == "": // the command may create it, after the connector
	default:
		return name
	}
	v.o.Notify(fmt.Sprintf("publication %s may have another user, so %s stands for it, also in advice", name, v.slot))
	return v.slot
}

func publicationsOf(name string) []string { return []string{name, name + replication.InsertSuffix} }

// dropUnusedPublications drops those that the set-up has left, which a first start would take for another program's.
func (v *supervisor) dropUnusedPublications(ctx context.Context, conn *pgx.Conn) error {
	claims, err := replication.ReadClaims(ctx, conn, replication.Owner{})
	if _, started := claims.Slots[v.slot]; started || err != nil { // the set-up may call walrelay run
		return err
	}
	return v.dropSlotsAndPublications(ctx, conn)
}
