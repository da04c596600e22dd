//go:build moves

package e2e

import (
	"fmt"
	"regexp"
	"testing"
)

// The notes in the guard's script let an owner restore a dump, and leave no event trigger for an upgrade.
func TestMoveDrillWithTheGuard(t *testing.T) {
	t.Parallel()
	t.Run("guard", func(t *testing.T) {
		m := startMove(t, moveWay{after: "mark", drained: true})
		m.leave()
		m.sql(m.old, "shop", "DROP SCHEMA walrelay_admin CASCADE") // only a script that installs the guard has its notes
		const install = "walrelay check -c shop.yaml --fix=sql --guard"
		script := m.sh(3, install)
		m.sql(m.old, "shop", script)

		m.sql(m.old, "postgres", "CREATE DATABASE plain OWNER walrelay; CREATE DATABASE \"DATABASE\" OWNER walrelay")
		restore := regexp.MustCompile(`(pg_restore -l .*\n)--(.*)`).FindStringSubmatch(script)
		m.asOwner(m.variables() + fmt.Sprintf(`PATH="$OLD_BIN:$PATH"; pg_dump -Fc -f DUMP "$OLD"
export PGUSER=walrelay PGHOST=127.0.0.1 PGPORT=%d
pg_restore --no-owner --no-acl -d plain DUMP 2>&1 | grep 'permission denied to create event trigger'
%s`, m.old.port, restore[1]+restore[2]))
		if got := m.sql(m.old, "DATABASE", "SELECT count(*) FROM accounts"); got != "4" {
			t.Errorf("%s accounts are restored, want 4", got)
		}

		m.sql(m.old, "shop", regexp.MustCompile(`(?m)^DROP FUNCTION [^;]*`).FindString(script))
		if got := m.sql(m.old, "shop", "SELECT count(*) FROM pg_event_trigger"); got != "0" {
			t.Errorf("%s event triggers are left", got)
		}
		m.step(stepDrain)
		m.runUpgrade()
		m.step(stepRecover)
		m.sql(m.next, "shop", m.sh(3, install))
		m.sql(m.next, "shop", "ALTER TABLE accounts DROP CONSTRAINT accounts_pkey; UPDATE accounts SET n = n")
	})
}
