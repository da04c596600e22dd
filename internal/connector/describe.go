package connector

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/replication"
)

// Describe returns err as a problem, whose String is the error's text.
func Describe(err error) problem.Problem {
	p := problem.Problem{Code: codeOf(err), Text: err.Error(), Message: advise.Message(err)}
	if r, ok := errors.AsType[*checkpoint.Refusal](err); ok && r.Remedy != "" {
		// A wrapper has no other way to show its own words than around those of its cause.
		if wrappers, last := strings.CutSuffix(p.Text, r.Error()); last {
			p.Text, p.Remedy = wrappers+advise.WithoutRemedy(r), r.Remedy
			p.Message = advise.Message(fmt.Errorf("%s%w", wrappers, r)) // also if errors are joined
		}
	}
	// These codes have no section of their own, because they also describe a connector that delivers.
	switch p.Code {
	case problem.Refused:
		p.Message.Runbook = "the-start-is-refused"
	case problem.Other:
		p.Message.Runbook = "walrelaynotstreaming"
	}
	return p
}

// WaitFor returns signal with the text and the code of a refusal. The refusal is not wrapped, because it would end the
// run.
func WaitFor(signal, refusal error) error {
	return codeOf(refusal).Wrap(advise.Quote(signal, refusal))
}

const codeDiskFull = "53100"

func codeOf(err error) problem.Code {
	if coded, ok := errors.AsType[*problem.CodedError](err); ok {
		return coded.Code
	}
	_, onKafka := errors.AsType[*kafkaError](err)
	switch {
	case replication.CredentialsRefused(err), kafka.CredentialsRefused(err):
		return problem.Credentials
	case replication.HasCode(err, replication.CodeInsufficientPrivilege), kafka.NotAuthorized(err):
		return problem.Denied
	case replication.HasCode(err, codeDiskFull):
		return problem.DiskFull
	case checkpoint.IsRefusal(err):
		return problem.Refused
	case errors.Is(err, kafka.ErrOpenTransaction):
		return problem.OpenTransaction
	case replication.ConnectFailed(err), replication.IsShutdown(err):
		return problem.SourceUnreachable
	case onKafka && (isNetwork(err) || errors.Is(err, kafka.ErrUnknownOutcome)):
		return problem.KafkaUnreachable
	}
	return problem.Other
}

// aboutRows are the codes whose texts may quote a row. In the others, quotes belong to names, SQL and YAML.
var aboutRows = []problem.Code{
	problem.EventWaits, problem.Undelivered, problem.Incident, problem.NotCompared, problem.Other,
}

// withoutValues returns a copy of list whose texts have no value of a row.
func withoutValues(list []problem.Problem) []problem.Problem {
	list = slices.Clone(list)
	for i := range list {
		p, hide := &list[i], problem.HideKnownValues
		if slices.Contains(aboutRows, p.Code) {
			hide = problem.HideValues
		}
		p.Text, p.Message.Text = hide(p.Text), hide(p.Message.Text)
	}
	return list
}
