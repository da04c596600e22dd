package capture

import (
	"context"
	"maps"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/snapshot"
)

// do runs the commands of a script.
func (s *script) do(commands string) {
	for command := range strings.SplitSeq(commands, ";") {
		if words := strings.Fields(command); !s.configure(words[0], words[1:]) && !s.connector(words[0], words[1:]) {
			s.transaction(command)
		}
	}
}

// startAudit begins a session whose audit repairs. Its first comparison finds that the first record of topic a has no
// row, and later ones find the same until that key is deleted.
func (s *script) startAudit() {
	s.startSession()
	o, cp := s.tables.o, s.load()
	o.Audit = audit.Options{
		Enabled: true, Repair: true, RepairLimit: 10, Budget: 1, Board: s.state.Audit, Logger: o.Logger,
		Lagging: func() bool { return false },
		Compare: func(context.Context, []audit.Task, *audit.Meter) ([]audit.Result, error) {
			if s.auditHasDeleted() {
				return []audit.Result{{}}, nil
			}
			return []audit.Result{{
				Differences: map[string]int64{"extra": 1}, Gone: fold.Places{}.Add(0, 0),
				Read: maps.Clone(s.topics.ends["a"]),
			}}, nil
		},
	}
	var err error
	s.tables, err = NewCoordinator(s.t.Context(), cp, cp.Position.LSN, o)
	s.check(err)
	s.watcher, err = s.tables.Resume(s.t.Context(), nil, cp, func(_ context.Context, from int64) (snapshot.RequestBatch, error) {
		return s.requests.from(from), nil
	})
	s.check(err)
	s.watcher.OnWaiting = func([]string) {}
	s.tables.Start(s, cp.Position.LSN)
}

func (s *script) auditHasDeleted() bool {
	return strings.Contains(s.out.String(), `send d a {"id":"1"} (audit)`)
}

// While a new partition is locked, no poll compares the tree. So nothing records that another partition has left.
func TestTheAuditKeepsTheRowsOfAPartitionWhoseLossIsNotRecordedYet(t *testing.T) {
	for setting, wantDelete := range map[string]bool{"keep": false, "none": false, "delete": true} {
		synctest.Test(t, func(t *testing.T) {
			s := newScript(t)
			s.do("dropped-partitions " + setting + "; create-partitioned a; create-partition a a1; insert a1 1; given")
			s.do("create-unpublished a2 2; attach a a2; lock a2; drop a1")
			s.startAudit()
			s.run()
			if s.auditHasDeleted() != wantDelete {
				t.Fatalf("with %s, the key is deleted: %t; trace:\n%s", setting, !wantDelete, s.out)
			}
			if wantDelete {
				return
			}
			const advice = "source.dropped-partitions has kept rows; delete them with: walrelay verify"
			if status := s.state.Audit.Status(time.Now())[0].Summary; !strings.Contains(status, advice) {
				t.Errorf("the status %q lacks %q", status, advice)
			}
			s.request(checkpoint.NewControl(checkpoint.ActionRepair, []string{"s.a"}, time.Now()))
			if s.run(); !s.auditHasDeleted() {
				t.Errorf("verify --repair does not delete the key:\n%s", s.out)
			}
		})
	}
}

func TestTheAuditsDeletesReadTheTopicWithinTheRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const records, rate = 1024, 128
		s := newScript(t)
		s.do("create a; given")
		for i := range records {
			s.do("insert a " + strconv.Itoa(i+1))
		}
		s.run()
		s.snapshots.MaxRate = rate
		s.startAudit()
		began := time.Now()
		s.run()
		// A Rate saves up one second.
		if took, least := time.Since(began), (records/rate-1)*time.Second; !s.auditHasDeleted() || took < least {
			t.Errorf("the key is deleted: %t, after %s; want at least %s", s.auditHasDeleted(), took, least)
		}
	})
}

// producers has the id of the script's records, unless they are those of an unknown writer.
func (s *script) producers(context.Context) ([]int64, error) {
	if s.format.Unwrapped {
		return nil, nil
	}
	return []int64{0}, nil
}
