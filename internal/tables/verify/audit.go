package verify

import (
	"context"
	"errors"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// The files audit*.go adapt the passes to the audit of a running connector. They differ from verify's in four ways:
//
//  1. A table is read in many short transactions. Every record that the first of them does not see is uncertain.
//  2. They pause to stay within a budget.
//  3. What retention, compaction or a dead letter explains is no difference.
//  4. They collect what a repair needs.
//
// audit/DESIGN.md has the proof.

const (
	// auditMemory lets one part of ten million rows and their records be compared without another split.
	auditMemory = 96 << 20
	// auditTimeout is how long the connector may need to catch up before the work of a pass is given up.
	auditTimeout = time.Hour
	// A read is a lock and a query, and stays under ten seconds if each stays under readTimeout.
	readTimeout, catalogTimeout = "4500ms", "9s"
)

// round is the audit of one table, in as many passes as it needs.
type round struct {
	task   audit.Task
	result audit.Result
	found  findings
	// hasOverlapped is for mayOverlap.
	hasOverlapped bool
}

// auditPass is the part of a tablePass that only an audit has. The methods that verify's code calls accept nil.
type auditPass struct {
	*round
	meter *audit.Meter
	ctx   context.Context // for pauses inside the comparison

	keyless    bool
	partial    bool // it covers only some slots, and so lacks the previous keys of rows
	noSnapshot bool

	matching sync.Mutex // guards the rest while keys are compared
	found    findings
	ticks    int

	key       []int    // columns of the table's key
	lastKey   []string // of the last chunk; nil if it was the last of its order
	id        []byte   // of the current row
	sampleKey []byte   // a record key of the table
	loss      topicLoss
	current   order // of the last record of the key that is compared
	outbox    outboxWindow
	columns   completer
	expired   bool // retention has removed records since the last truncate
	// lacksValues is mayLackValues for the key that is compared.
	lacksValues bool
}

// Audit is the audit.Compare of the running connector.
func (o Options) Audit(ctx context.Context, tasks []audit.Task, m *audit.Meter) ([]audit.Result, error) {
	o.Memory, o.Timeout, o.TempDir, o.forConnector = auditMemory, auditTimeout, os.TempDir(), true
	o.AppName += " audit"
	o.ConnOptions = append(slices.Clip(o.ConnOptions), withTimeout(catalogTimeout))
	v := &run{o: o, began: time.Now(), slot: &slotWatch{}, meter: m, rounds: map[uint32]*round{}}
	_, k, closeRun, err := v.open(ctx)
	if err != nil {
		return nil, errors.New(problemOf(err))
	}
	defer closeRun()
	v.paced = &pacedTopics{Topics: v.Topics, config: v.TopicConfig, meter: m}
	if reader, ok := v.Topics.(*fold.Reader); ok {
		v.paced.client, reader.OnWait = k.Client, m.WaitedForKafka
	}
	v.Topics = v.paced
	queue := make(chan *job, len(tasks))
	for _, task := range tasks {
		r := &round{task: task, result: audit.Result{Problem: "the table is not published"}}
		v.rounds[task.Table.OID] = r
		i := slices.IndexFunc(v.Tables, func(t snapshot.Table) bool {
			return t.OID == task.Table.OID && t.String() == task.Table.String()
		})
		switch {
		case i < 0:
		case v.Tables[i].Outbox != task.Table.Outbox:
			// ALTER TABLE outbox RENAME TO old: the session follows the OID, and this run goes by the name. Every repair
			// of an outbox gets its rows from here, so what a table's topic lacks can never be sent as events.
			r.result.Problem = "the table was renamed from or to an outbox; correct its entry if needed, and restart"
		default:
			queue <- newJob(v.Tables[i], len(tasks) == 1)
		}
	}
	close(queue)
	if err := v.work(ctx, queue, func(*job) {}); err != nil {
		return nil, err
	}
	results := make([]audit.Result, len(tasks))
	for i, task := range tasks {
		results[i] = v.rounds[task.Table.OID].result
	}
	return results, nil
}

func withTimeout(timeout string) replication.ConnOption {
	return func(c *pgconn.Config) { c.RuntimeParams["statement_timeout"] = timeout }
}

// problemOf describes an error in one line. It omits the server's message about rows, which may quote a hidden column.
func problemOf(err error) string {
	r, refused := errors.AsType[*checkpoint.Refusal](err)
	switch {
	case !refused:
		return err.Error()
	case r.Err != nil && !r.FromRows:
		return r.What + ": " + r.Err.Error()
	case r.Remedy != "":
		return r.What + "; " + r.Remedy
	}
	return r.What
}

// failed converts the error of a table's pass to a refusal, so that the other tables are still compared.
func (p *auditPass) failed(ctx context.Context, err error) error {
	if p == nil || err == nil || ctx.Err() != nil {
		return err
	}
	p.result = audit.Result{Problem: problemOf(err)}
	p.result.Forbidden, p.result.TooLarge = errors.Is(err, kerr.TopicAuthorizationFailed), errors.Is(err, errTooLarge)
	return &checkpoint.Refusal{What: p.result.Problem}
}

// passed adds a complete pass to its round. One over all keys replaces the earlier ones.
func (p *auditPass) passed(allKeys bool) {
	if p == nil {
		return
	}
	if allKeys {
		p.round.found = findings{}
	}
	p.round.found.join(&p.found)
}

// differs reports whether the round has found differences so far.
func (p *auditPass) differs() bool { return p != nil && len(p.round.found.counts) > 0 }

// pace pauses if the budget requires it.
func (p *auditPass) pace() error {
	if p == nil {
		return nil
	}
	return p.meter.Pace(p.ctx)
}
