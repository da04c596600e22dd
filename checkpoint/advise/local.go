package advise

import (
	"regexp"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
)

// Local has what the commands in a remedy leave open. The packages do not know the file, and the checkpoint stores some
// remedies for other hosts. The zero value changes nothing.
type Local struct {
	File    string
	Brokers []string
}

// openCommand matches a command of ours up to its placeholder. It also matches what is quoted, which is the user's, so
// that no command is found in there.
var openCommand = regexp.MustCompile(`"(?:[^"\\]|\\.)*"| \$?'[^']*'(?:\\''[^']*')*|` +
	`(?:^|[\s\x00])(?:walrelay(?: [a-z-]+)+ -c FILE|kafka-[a-z]+\.sh --bootstrap-server HOST:PORT)\b`)

// Complete fills in the commands of a remedy. Never pass it the description of a problem, a row or a line of the log.
func (l Local) Complete(remedy string) string {
	knowsBrokers := len(l.Brokers) > 0 && !slices.Contains(l.Brokers, "") // status reads a file without its variables
	return openCommand.ReplaceAllStringFunc(remedy, func(match string) string {
		if start, found := strings.CutSuffix(match, "FILE"); found && l.File != "" {
			return start + quoting.Shell(l.File)
		}
		if start, found := strings.CutSuffix(match, "HOST:PORT"); found && knowsBrokers {
			return start + quoting.Shell(strings.Join(l.Brokers, ","))
		}
		return match
	})
}

// Message returns m with its steps completed.
func (l Local) Message(m problem.Message) problem.Message {
	m.Steps = slices.Clone(m.Steps)
	for i, step := range m.Steps {
		m.Steps[i] = problem.Step{Text: l.Complete(step.Text), Command: l.Complete(step.Command)}
	}
	return m
}
