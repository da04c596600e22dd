package problem

import (
	"cmp"
	"regexp"
	"strings"
)

// SourceURL lacks only the path of a page.
const SourceURL = "https://github.com/walrelay/walrelay/blob/main/"

// RunbookURL lacks only an anchor.
const RunbookURL = SourceURL + "docs/runbook.md#"

// Message is a problem as a person reads it, after the model of PostgreSQL's message, DETAIL and HINT.
type Message struct {
	Text    string `json:"text"`             // what happened
	Impact  string `json:"impact,omitempty"` // why it matters
	Steps   []Step `json:"steps,omitempty"`
	Runbook string `json:"runbook,omitempty"` // as in Advice
}

// Step is a part of a remedy: either words, or a command that can be pasted.
type Step struct {
	Text    string `json:"text,omitempty"`
	Command string `json:"command,omitempty"`
}

// mark encloses a command. No name, value or error of PostgreSQL can contain it, and package quoting escapes it.
const mark = "\x00"

// Run marks a command line or SQL within a sentence, which must then pass through Steps or Sentence.
func Run(command string) string { return mark + command + mark }

// Sentence returns the sentences of a remedy as one, for the log and for JSON.
func Sentence(sentences ...string) string {
	return strings.ReplaceAll(strings.Join(sentences, "; "), mark, "")
}

// SQL begins with a capital, unlike a program's name.
var unendedSQL = regexp.MustCompile(`(?s)^[A-Z].*[^;]$`)

// Steps cuts sentences at the commands that Run has marked. Nothing becomes a command because it looks like one: it
// could be a table's name.
func Steps(sentences ...string) (steps []Step) {
	for n, sentence := range sentences {
		if n < len(sentences)-1 {
			sentence += ";"
		}
		for i, part := range strings.Split(sentence, mark) {
			if i%2 == 1 {
				steps = append(steps, Step{Command: unendedSQL.ReplaceAllString(part, "$0;")}) // psql waits for it
			} else if text := strings.TrimLeft(strings.TrimSpace(part), ";, "); text != "" {
				steps = append(steps, Step{Text: text})
			}
		}
	}
	return steps
}

// Explain returns p.Message, and fills in what it lacks from the other fields and the code. The command follows the
// remedy, so a problem whose remedy has the command within a sentence must set Message.Steps.
func (p Problem) Explain() Message {
	m, d := p.Message, declarations[p.Code]
	m.Text, m.Runbook = cmp.Or(m.Text, p.Text), cmp.Or(m.Runbook, d.runbook)
	if !d.varies {
		m.Impact = cmp.Or(m.Impact, d.why)
	}
	if m.Steps != nil {
		return m
	}
	switch remedy, command := cmp.Or(p.Remedy, d.remedy), cmp.Or(p.Command, d.command); command {
	case "":
		m.Steps = Steps(remedy)
	case remedy:
		m.Steps = Steps(Run(command))
	default:
		m.Steps = Steps(remedy + Run(command))
	}
	return m
}

// WithHint moves a connect.Hint from the end of the text to the steps, unless m has some.
func (m Message) WithHint(hint string) Message {
	if text, found := strings.CutSuffix(m.Text, "; "+hint); found && m.Steps == nil {
		m.Text, m.Steps = text, Steps(hint)
	}
	return m
}
