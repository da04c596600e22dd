package kafka

import (
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// These scenarios of TestADroppedMarkerLosesAndDoublesNothing deliver past a topic with an open transaction.

func deniedDropsThatNeedNoRead() map[string]func(*dropShop) []string {
	return map[string]func(*dropShop) []string{
		"denied: abort dropped, ended by a later start": func(s *dropShop) []string {
			s.deliver(s.p, s.row("1"))
			s.dieBeforeCommit(s.row("2"), s.rows)
			s.whileDenied(s.moveOn)
			s.restart()
			return []string{"1"}
		},
		"denied: commit dropped, ended while running": func(s *dropShop) []string {
			s.dieAfterCommit(s.row("1"), s.rows)
			s.whileDenied(s.moveOn)
			s.p.leftovers.rechecked = time.Time{}
			s.deliver(s.p, s.batch())
			s.dieBeforeCommit(s.row("2"), s.rows) // the topic is no longer listed, so the coordinator decides
			s.restart()
			return []string{"1"}
		},
	}
}

func otherDeniedDrops() map[string]func(*dropShop) {
	// Row 2 is committed. After each of these, the coordinator's last outcome is an abort.
	inDoubt := func(then func(*dropShop)) func(*dropShop) {
		return func(s *dropShop) {
			s.setRead(false)
			s.dieAfterCommit(s.row("2"), s.rows)
			then(s)
			s.wantWait(s.newProducer(), "--operation Read --topic "+s.rows)
			s.setRead(true)
			s.restart()
			s.want("1", "2")
		}
	}
	return map[string]func(*dropShop){
		"denied: killed before a checkpoint lists the topic": inDoubt(func(s *dropShop) {
			s.whileDenied(func() {
				s.restart()
				s.dieBeforeCommit(s.batch())
			})
		}),
		"denied: a later transaction is aborted": inDoubt(func(s *dropShop) {
			s.whileDenied(s.moveOn)
			s.dieBeforeCommit(s.batch())
		}),
		"denied: the first write afterwards loses its abort": inDoubt(func(s *dropShop) {
			s.whileDenied(s.moveOn)
			s.restart()
			s.dieBeforeCommit(s.row("3"), s.rows)
		}),
		"denied: killed while the earlier commit is repeated": func(s *dropShop) {
			s.dieAfterCommit(s.row("2"), s.rows)
			s.whileDenied(s.moveOn)
			s.dieBeforeCommit(s.batch())
			p := s.newProducer()
			s.killAt(p, kmsg.EndTxn, p.Fence)
			s.restart()
			s.want("1", "2")
		},
		"passed by an older release": func(s *dropShop) {
			s.dieBeforeCommit(s.row("2"), s.rows)
			s.moveOnUnchecked()
			s.restart()
			s.want("1")
		},
		"passed by an older release, and compacted": func(s *dropShop) {
			s.dieBeforeCommit(s.row("2"), s.rows)
			s.compactAfter(s.moveOnUnchecked)
			s.wantWait(s.newProducer(), "records: unknown")
		},
	}
}

// whileDenied runs f without any right on the topic of the rows.
func (s *dropShop) whileDenied(f func()) {
	s.t.Helper()
	admin := kadm.NewClient(s.admin)
	acl := kadm.NewACLs().Topics(s.rows).Deny("User:ANONYMOUS").DenyHosts("*").Operations(kadm.OpAll).
		ResourcePatternType(kadm.ACLPatternLiteral)
	waitForDenied := func(n int) {
		harness.WaitFor(s.t, "the ACLs to apply", time.Minute, func() (bool, error) {
			denied, err := s.catalog.Unwritable(s.context(), []string{s.rows})
			return len(denied) == n, err
		})
	}
	_, err := admin.CreateACLs(s.context(), acl)
	s.must(err)
	waitForDenied(1)
	f()
	_, err = admin.DeleteACLs(s.context(), acl)
	s.must(err)
	waitForDenied(0)
}

// moveOn delivers checkpoints in two sessions. Only those of the second remain.
func (s *dropShop) moveOn() {
	s.t.Helper()
	session := func() {
		s.restart()
		s.deliver(s.p, s.batch())
		s.deliver(s.p, s.batch())
		if s.p.leftovers.purpose != forDelivery {
			s.t.Error("the next start would not know the outcome of an abort")
		}
	}
	session()
	s.compactAfter(session)
}

// moveOnUnchecked commits a later checkpoint as a release does that does not check markers.
func (s *dropShop) moveOnUnchecked() {
	s.t.Helper()
	cp, _, err := s.store.Peek(s.context())
	s.must(err)
	records, err := checkpoint.NewLog(cp).Records(s.checkpoint(s.batch()))
	s.must(err)
	old := s.kafka.Client(s.t, kgo.TransactionalID(s.name))
	s.must(old.BeginTransaction())
	for _, r := range records {
		s.must(old.ProduceSync(s.context(), &kgo.Record{Topic: s.checkpointTopic(), Key: r.Key, Value: r.Value}).FirstErr())
	}
	s.must(old.EndTransaction(s.context(), kgo.TryCommit))
}

// compactAfter runs a session, and then removes the checkpoints before it, as compaction would.
func (s *dropShop) compactAfter(session func()) {
	s.t.Helper()
	admin := kadm.NewClient(s.admin)
	ends, err := admin.ListEndOffsets(s.context(), s.checkpointTopic())
	s.must(err)
	session()
	_, err = admin.AlterTopicConfigs(s.context(), []kadm.AlterConfig{{Name: cleanupPolicy, Value: new("compact,delete")}}, s.checkpointTopic())
	s.must(err)
	harness.WaitFor(s.t, "the checkpoints to be removed", time.Minute, func() (bool, error) {
		deleted, err := admin.DeleteRecords(s.context(), ends.Offsets())
		return err == nil && deleted.Error() == nil, err
	})
}
