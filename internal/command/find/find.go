package find

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/tables/verify"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/registry"
)

// DefaultTimeout is each of the two waits for the connector. An idle one writes a checkpoint every two seconds.
const DefaultTimeout = 6 * time.Second

// Options configures Run.
type Options struct {
	verify.Options
	Polling bool
	// EventTopics is as tail.Selection.Events.
	EventTopics map[string]string
	Redact      func(string) string // masks the secrets in a text
	Local       advise.Local

	Table string   // or the prefix of an outbox of logical messages
	Key   []string // one value, or column=value for each column
	Event string   // instead of Key

	Records int       // how many to show
	Since   time.Time // zero for no limit
	MaxRead int64
}

// finder is the state of a call to Run.
type finder struct {
	o      Options
	conn   *replication.Conn
	kafka  *connector.Kafka
	router *router.Router
	probe  *verify.Probe         // nil with polling
	cp     checkpoint.Checkpoint // zero with polling
	budget budget
	behind outcome // see awaitConnector
	answer Answer
}

// outcome is a Result with its explanation. The zero value means that there is none yet.
type outcome struct {
	result Result
	reason string
	remedy string // problem.Run marks its commands
}

// Run looks for a row or an event. If the state of the servers prevents that, the answer is Unknown.
func Run(ctx context.Context, o Options) (*Answer, error) {
	if o.Registry != nil {
		o.Router.Encoding.Registry = registry.ReadOnly{Client: o.Registry}
	}
	f := &finder{o: o, budget: budget{limit: o.MaxRead}}
	f.answer = Answer{Table: glob.Qualify(o.Table), Records: []Record{}, DeadLetters: []Letter{}}
	if o.Event != "" {
		f.answer.Key = jsonString(o.Event)
	}
	find := f.findStreamed
	if o.Polling {
		find = f.findPolled
	}
	out, err := find(ctx)
	refusal, refused := errors.AsType[*checkpoint.Refusal](err)
	switch {
	case refused:
		out = outcome{Unknown, refusal.What, problem.Sentence(advise.Steps(refusal)...)}
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		out = outcome{Unknown, "not authorized to read a topic: " + err.Error(),
			"add the ACLs that this command prints: " + problem.Run("walrelay check -c FILE --fix=kafka")}
	case err != nil:
		return nil, err
	}
	a, remedy := &f.answer, o.Local.Complete(o.Redact(out.remedy))
	a.Result, a.Reason = out.result, o.Redact(out.reason)
	a.Remedy, a.steps = problem.Sentence(remedy), problem.Steps(remedy)
	return a, nil
}

func (f *finder) findStreamed(ctx context.Context) (_ outcome, err error) {
	if f.probe, err = verify.OpenProbe(ctx, f.o.Options); err != nil {
		return outcome{}, err
	}
	defer f.probe.Close()
	f.conn, f.kafka, f.router, f.cp = f.probe.Conn, f.probe.Kafka, f.probe.Router, f.probe.Checkpoint
	if slices.Contains(f.o.Messages, f.o.Table) {
		return f.findMessage(ctx)
	}
	tables, out, err := f.resolve(ctx)
	switch {
	case err != nil, len(tables) == 0:
		return out, err
	case tables[0].Outbox:
		return f.findEvent(ctx, tables[0])
	case f.o.Event != "":
		return outcome{}, connector.Usagef("%s is no outbox in this file; give the row's key instead of --event",
			f.answer.Table)
	}
	return f.findRow(ctx, tables)
}
