//go:build linux

package main

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
)

type fault struct {
	name          string
	cause, repair func() error
}

func (s *site) faults() []fault {
	edit := func(from, to string) func() error {
		return func() error {
			return cmp.Or(s.sh(`sed -i "s/$1/$2/" shop*.yaml`, from, to)(), s.restart(events), s.restart(tables))
		}
	}
	return []fault{
		{"the disk filled up", s.fillDisk, func() error {
			return cmp.Or(s.sh("rm -f db?-wal/backup.tar.partial")(), s.restart(s.primary()))
		}},
		{"a right was revoked", s.sql("REVOKE UPDATE ON outbox FROM walrelay"),
			s.sql("GRANT UPDATE ON outbox TO walrelay")},
		{"a column was renamed", s.sql("ALTER TABLE orders RENAME email TO contact"), edit("email", "contact")},
		{"the broker stopped", func() error { return s.kafka.Kill(0) }, func() error { return s.restart("kafka") }},
		{"the password was rotated", func() error {
			return steps(s.rotatePassword,
				s.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'walrelay'"))
		}, s.sh("cp vault/db-password secrets")},
		{"the slots were lost", s.dropSlots, s.sh("walrelay recover -c shop-events.yaml shop.yaml --yes")},
		{"the primary moved", s.movePrimary, edit(s.db["db1"].Addr(), s.db["db2"].Addr())},
	}
}

// fillDisk returns once the primary has stopped for lack of space.
func (s *site) fillDisk() error {
	return s.await(2*time.Minute, func() error {
		if !s.db[s.primary()].Running() {
			return nil
		}
		// Both are expected to fail. They are repeated because a checkpoint frees space.
		return errors.Join(errors.New("the primary still runs"),
			s.sh(`cd "$1-wal" && mountpoint -q . && head -c 512M /dev/zero >>backup.tar.partial`, s.primary())(),
			s.sql("SELECT pg_switch_wal();"+sales)())
	})
}

// dropSlots does what a cluster manager does to slots that it does not know. The sale ensures that the gap has changes.
func (s *site) dropSlots() error {
	const logical = " FROM pg_replication_slots WHERE slot_type = 'logical';"
	s.slotsLost = true
	return s.await(time.Minute, s.sql("SELECT pg_terminate_backend(active_pid, 5000)"+logical+
		"SELECT pg_drop_replication_slot(slot_name)"+logical+sales))
}

// movePrimary is a planned switchover: the standby receives all WAL before it is promoted.
func (s *site) movePrimary() error {
	err := s.await(3*time.Minute, func() error {
		return cmp.Or(s.holds("db1", "state = 'streaming' FROM pg_stat_replication WHERE usename = 'postgres'"),
			s.holds("db2", "count(*) = 2 FROM pg_replication_slots WHERE synced AND NOT temporary"))
	})
	if err != nil {
		return fmt.Errorf("wait for the standby: %w", err)
	}
	if err := s.db["db1"].Stop(pgserver.Fast); err != nil {
		return err
	}
	s.moved.Store(true)
	return s.holds("db2", "pg_promote()")
}
