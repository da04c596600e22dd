package relay

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/tables/capture"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

var rewrite = flag.Bool("rewrite", false, "write the loop's traces into testdata, to be reviewed as a diff")

// TestLoopScripts runs the scripts in testdata/loop on a fake clock. Each command line is followed by its full trace,
// indented. Commands on one line are separated by ";", and their events arrive together. LSNs are decimal.
//
// Before start (the slot and the checkpoint are at 100, max-delay is 10ms, stop-timeout 10s):
//
//	limit N           records per batch
//	max-delay D
//	resume C [N]      the checkpoint is after transaction C, or after N of its changes
//	place LSN         the last of those changes has this LSN
//	unmarked C        the outbox rows from transaction C on are not marked
//	target LSN        --until-caught-up
//	publication       add a publication that the stream does not subscribe to
//	partitions-on-14  the server is PostgreSQL 14, and a table is partitioned
//	standbys          commits wait for a synchronous standby, and each poll finds a short transaction running
//	snapshots, marks  see bench
//
// The stream:
//
//	begin C [late]    a transaction with commit LSN C and end LSN C+10; late changes its commit time
//	insert ROW...     ROW is KEY or TABLE.KEY, and may end in @LSN; the row "huge" is too large for its topic
//	delete ROW...     the table "events" is an outbox, in which a delete and an insert move a row
//	commit
//	txn C ROW...      all three
//	message LSN       a non-transactional message
//	keepalive LSN [urgent]
//	backlog on|off    the server is sending old transactions
//	backlog-read      a copy of the slot has sent them, which ends the stream
//	disconnect
//
// Everything else:
//
//	start, stop, sleep DURATION
//	long on|off       a long transaction begins or ends; it needs standbys
//	ack, fail         end the delivery in flight
//	horizon LSN, renew LSN, shutdown, lost    messages from other goroutines
func TestLoopScripts(t *testing.T) {
	files, err := filepath.Glob("testdata/loop/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("scripts: %v, %v", files, err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			want, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			var got string
			synctest.Test(t, func(t *testing.T) { got = runScript(t, string(want)) })
			if *rewrite {
				if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
			} else if diff := cmp.Diff(string(want), got); diff != "" {
				t.Errorf("the trace differs (-want +got):\n%s", diff)
			}
		})
	}
}

type script struct {
	*bench
	stop      context.CancelFunc
	running   sync.WaitGroup
	events    []*replication.Event // of the current line
	txn       *replication.Transaction
	seq       uint64
	relations map[string]*replication.Relation
}

func runScript(t *testing.T, text string) string {
	s := &script{bench: newBench(t), stop: func() {}, relations: map[string]*replication.Relation{}}
	defer func() {
		s.stop()
		s.running.Wait()
	}()
	var out strings.Builder
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, " ") {
			continue
		}
		out.WriteString(line)
		if line, _, _ = strings.Cut(line, "#"); strings.TrimSpace(line) == "" {
			continue
		}
		for command := range strings.SplitSeq(line, ";") {
			words := strings.Fields(command)
			if name, args := words[0], words[1:]; !s.setup(name, args) && !s.stream(name, args) {
				s.control(name, args)
			}
		}
		if len(s.events) > 0 {
			s.push(s.events)
			s.events = nil
		}
		synctest.Wait()
		s.flush(&out)
	}
	return out.String()
}

func (s *script) flush(out *strings.Builder) {
	s.mu.Lock()
	defer s.mu.Unlock()
	lines := slices.Concat(s.loopTrace, s.sinkTrace)
	s.loopTrace, s.sinkTrace = nil, nil
	slices.SortStableFunc(lines, func(a, b traceLine) int { return int(a.at - b.at) })
	for _, l := range lines {
		fmt.Fprintf(out, "    %s: %s\n", l.at, l.text)
	}
	if len(s.queue) > 0 {
		fmt.Fprintf(out, "    unread events: %d\n", len(s.queue))
	}
}

func (s *script) lsn(text string) checkpoint.LSN {
	n, err := strconv.ParseUint(text, 10, 64)
	s.check(err)
	return checkpoint.LSN(n)
}

func scriptTxn(commit checkpoint.LSN) *replication.Transaction {
	return &replication.Transaction{
		XID: checkpoint.XID(commit), CommitLSN: commit, EndLSN: commit + 10, CommitTime: time.Unix(int64(commit), 0),
	}
}

func (s *script) setup(name string, args []string) bool {
	switch name {
	case "limit":
		s.config.limits.Records = int(s.lsn(args[0]))
	case "max-delay":
		d, err := time.ParseDuration(args[0])
		s.check(err)
		s.config.maxDelay = d
	case "resume":
		txn, p := scriptTxn(s.lsn(args[0])), &s.cp.Position
		p.CommitLSN, p.CommitTime = txn.CommitLSN, txn.CommitTime
		if len(args) > 1 {
			p.Cut = checkpoint.Cut{CommitLSN: txn.CommitLSN, Changes: uint64(s.lsn(args[1]))}
		} else {
			p.LSN = txn.EndLSN
		}
	case "place":
		s.cp.Position.CutAt = checkpoint.Place{LSN: s.lsn(args[0]), Rows: 1}
	case "unmarked":
		s.cp.After = &checkpoint.After{
			Done: checkpoint.ChangeID{CommitLSN: s.lsn(args[0])}, Tables: map[uint32]checkpoint.AfterTable{outboxOID: {}},
		}
	case "target":
		s.config.target = s.lsn(args[0])
	case "publication":
		s.cp.Publications = []checkpoint.Publication{{Name: "new"}}
	case "snapshots":
		s.snapshots = true
	case "partitions-on-14":
		s.config.skipsAttached, s.cp.Trees = true, map[uint32]checkpoint.Tree{1: {2: {File: 2}}}
	case "standbys":
		s.standbys = &busyServer{}
	case "marks":
		s.marks = true
	default:
		return false
	}
	return true
}

func (s *script) stream(name string, args []string) bool {
	add := func(ev replication.Event) { s.events = append(s.events, &ev) }
	switch name {
	case "begin":
		s.txn, s.seq = scriptTxn(s.lsn(args[0])), 0
		if len(args) > 1 {
			s.txn.CommitTime = s.txn.CommitTime.Add(time.Hour)
		}
		add(replication.Event{Kind: replication.KindBegin, Txn: s.txn})
	case "insert", "delete":
		for _, row := range args {
			c := s.insert(row)
			if name == "delete" {
				c.Op, c.Old, c.New = replication.OpDelete, c.New, nil
			}
			add(replication.Event{Kind: replication.KindChange, Txn: s.txn, Change: c})
			s.seq++
		}
	case "commit":
		add(replication.Event{Kind: replication.KindCommit, Txn: s.txn})
	case "txn":
		return s.stream("begin", args[:1]) && s.stream("insert", args[1:]) && s.stream("commit", nil)
	case "message":
		c := &replication.Change{Op: replication.OpMessage, LSN: s.lsn(args[0]), Message: replication.Message{Prefix: "m" + args[0]}}
		add(replication.Event{Kind: replication.KindChange, Change: c})
	case "keepalive":
		add(replication.Event{Kind: replication.KindProgress, LSN: s.lsn(args[0]), Urgent: len(args) > 1})
	case "backlog":
		s.catchingUp.Store(args[0] == "on")
	case "backlog-read":
		s.events = append(s.events, backlogRead)
	case "disconnect":
		s.events = append(s.events, nil)
	default:
		return false
	}
	return true
}

func (s *script) insert(row string) *replication.Change {
	var lsn checkpoint.LSN
	if name, at, ok := strings.Cut(row, "@"); ok {
		row, lsn = name, s.lsn(at)
	}
	table, key, ok := strings.Cut(row, ".")
	if !ok {
		table, key = "t", row
	}
	if key == "huge" {
		key = strings.Repeat("x", 8192)
	}
	const text = 25
	if s.relations[table] == nil {
		s.relations[table] = &replication.Relation{
			OID: outboxOID, Schema: "public", Name: table, Identity: replication.IdentityDefault,
			Columns: []replication.Column{{Name: "id", TypeOID: text, Identity: true}},
		}
		if rel := s.relations[table]; table == "events" {
			for _, name := range []string{"aggregate_id", "event_type", "payload"} {
				rel.Columns = append(rel.Columns, replication.Column{Name: name, TypeOID: text})
			}
		}
		if table != "outbox" {
			s.relations[table].OID += uint32(len(s.relations))
		}
	}
	return &replication.Change{
		Op: replication.OpCreate, Txn: s.txn, Seq: s.seq, LSN: lsn, Relation: s.relations[table],
		New: slices.Repeat(replication.Tuple{{Kind: replication.ValueText, Text: []byte(key)}}, len(s.relations[table].Columns)),
	}
}

func (s *script) control(name string, args []string) {
	switch name {
	case "start":
		ctx, stop := context.WithCancel(context.Background())
		l := s.newLoop()
		s.stop = stop
		s.running.Go(func() { s.logf(&s.sinkTrace, "exit: %s", formatExit(l.run(ctx))) })
	case "stop":
		s.stop()
	case "sleep":
		d, err := time.ParseDuration(args[0])
		s.check(err)
		time.Sleep(d)
	case "long":
		s.standbys.long.Store(args[0] == "on")
	case "ack":
		s.endDelivery(nil)
	case "fail":
		s.endDelivery(errors.New("delivery failed"))
	case "horizon":
		s.inbox.horizons <- checkpoint.Publication{Name: "new", Horizon: s.lsn(args[0])}
	case "renew":
		s.inbox.updates <- update{tables: capture.Update{Renewal: capture.Renewal{At: s.lsn(args[0])}}}
	case "shutdown":
		s.inbox.updates <- update{shutdown: errors.New("connection refused")}
	case "lost":
		s.inbox.lost <- errors.New("primary lost")
	default:
		s.t.Fatalf("unknown command %q", name)
	}
	synctest.Wait()
}

func (s *script) endDelivery(err error) {
	select {
	case s.outcomes <- err:
	default:
		s.t.Error("no delivery is in flight")
	}
}

func formatExit(err error) string {
	if event, ok := errors.AsType[*undelivered.WaitError](err); ok {
		return "an event waits: " + event.Reason
	}
	if stop, ok := errors.AsType[*router.StopError](err); ok {
		return "undeliverable change: " + stop.Reason
	}
	if refusal, ok := errors.AsType[*checkpoint.Refusal](err); ok {
		return "refused: " + strings.Split(refusal.What, ":")[0]
	}
	if err == nil {
		return "ok"
	}
	return strings.Split(err.Error(), ";")[0]
}
