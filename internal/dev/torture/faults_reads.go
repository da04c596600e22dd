package main

import (
	"fmt"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
	"github.com/walrelay/walrelay/internal/dev/torture/oracle"
)

// document is a value of 32 kB. Two of them fill the smallest chunk, and a record with both of a change's rows still
// fits into the smallest topic.
const document = "repeat(md5(random()::text), 1000)"

// readsUnderLoad reports whether a table can be both read and updated.
func readsUnderLoad(t *table) bool {
	return alterable(t) && !t.Unread && t.Skipped == "" && t.Leaves == nil && t.shape != insertsOnly
}

// readUnderLoad requests the read of a table with large documents, and updates their rows until that read has ended. A
// replica has a steady lag meanwhile, which is longer than the time between two updates.
func readUnderLoad(w *world, d dice) bool {
	t := w.victim(d, readsUnderLoad)
	if t == nil {
		return false
	}
	if w.onReplica && !w.fromStandby {
		w.delayReplica("SET recovery_min_apply_delay = '2s'")
		defer w.delayReplica("RESET recovery_min_apply_delay")
	}
	apply := func(sql string) { w.quietly(func() { w.apply(t.expand(sql)) }) }
	const documents = " WHERE octet_length(big) > 10000"
	apply(fmt.Sprintf("INSERT INTO @ (id, big) SELECT %s, %s FROM generate_series(1, 5)", newID(0), document))
	defer apply("DELETE FROM #" + documents)

	asked := time.Now()
	if !w.requestRead(t) {
		return false
	}
	kills := d.chance(30)
	return w.await("the end of the read of "+t.Name, func() bool {
		w.replenish()
		apply("UPDATE # SET ver = DEFAULT, amount = amount + 1" + documents)
		cp, err := w.checkpoint()
		if err != nil {
			return false
		}
		if t.hasOpen(oracle.Gap) && lacksRead(cp, t.Name, asked) {
			w.requestRead(t) // a table that is set aside or unpublished loses its request
			return false
		}
		p := cp.Tables[cp.Members[t.Name].OID]
		if kills && len(p.Again) > 0 {
			kills = false
			w.killAll()
		}
		return p.State == checkpoint.TableDone && p.Began.After(asked)
	})
}

// lacksRead reports whether a table is captured, but no read of it is scheduled or has begun since a request. cp is
// from world.checkpoint.
func lacksRead(cp checkpoint.Checkpoint, table string, asked time.Time) bool {
	m := cp.Members[table]
	if checkpoint.StateOf(m) != checkpoint.MemberProven {
		return false
	}
	p, known := cp.Tables[m.OID]
	if !known {
		return true
	}
	return p.State == checkpoint.TableDone && !p.Began.After(asked)
}

// delayReplica alters a setting of the replica.
func (w *world) delayReplica(alteration string) {
	replica := &session{db: databaseOn(w.db.standby), user: pgserver.Superuser}
	defer replica.close()
	for _, sql := range []string{"ALTER SYSTEM " + alteration, "SELECT pg_reload_conf()"} {
		_, err := replica.run(w.ctx, sql)
		w.must(err)
	}
}
