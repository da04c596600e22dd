package check

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/tables/survey"
)

// Values of Finding.Status.
const (
	OK      = "ok"
	Warning = "warning" // works now, but may cause trouble
	Problem = "problem" // prevents the start, or the capture of a table
)

// Values of Finding.Area.
const (
	areaPostgres  = "postgres"
	areaTables    = "tables"
	areaKafka     = "kafka"
	areaMigration = "migration"
)

// Finding is one line of a Report.
type Finding struct {
	ID      problem.ID `json:"id"`
	Status  string     `json:"status"`
	Area    string     `json:"area"`
	Message string     `json:"message"`
	Remedy  string     `json:"remedy,omitempty"`
	// Fix is runnable: a shell command in the area kafka, and otherwise SQL. It is empty if a person has to decide.
	Fix     string `json:"fix,omitempty"`
	Restart bool   `json:"restart,omitempty"` // the remedy needs a restart of PostgreSQL

	owners     string // the roles whose rights the fixes of tables need, as a list of SQL literals
	missing    *missingTopic
	acl        string   // the ACL that the remedy grants
	setsPolicy bool     // Fix changes the cleanup.policy of a topic
	table      tableFix // Fix, if it is for a table that is set aside
	// database is set in one finding; see Report.Database.
	database string
	// obstacles is survey.Preview.Obstacles for such a table.
	obstacles []string
	// purpose says what Fix does and why, if it is a part of the usual set-up.
	purpose string
	// installs describes the code that Fix leaves in the database.
	installs string
	// change is what the remedy changes on the server, and preface is what the remedy says before that.
	change  checkpoint.ServerChange
	preface string
	// subject is the table, topic or column, if the same finding can concern many. kind is equal for those that are shown
	// together. If it is empty, their messages may differ only in the subject.
	subject, kind string
	// what and risk are the parts of a refusal's Message, hint is the end of an error's, and steps are those of Remedy.
	what, risk, hint string
	steps            []string
	// multiline is set if Message quotes an error or commands. Otherwise a line break is part of a name.
	multiline bool
	// oneLine replaces a Remedy of several lines in the status of a connector.
	oneLine string
	// scripted is set for a warning whose Fix needs no decision, so that the script runs it.
	scripted bool
	local    advise.Local // see Report.At
}

// SetRemedy sets Remedy to steps, in which problem.Run marks the commands.
func (f *Finding) SetRemedy(steps ...string) { f.Remedy, f.steps = problem.Sentence(steps...), steps }

// same reports whether two findings say the same.
func (f Finding) same(other Finding) bool {
	return f.Message == other.Message && reflect.DeepEqual(f, other)
}

// runs reports whether a script runs f.Fix.
func (f Finding) runs() bool {
	if f.Fix == "" {
		return false
	}
	return f.Status == Problem || f.scripted
}

// Report lists the findings. Those that need a restart of PostgreSQL come first.
type Report []Finding

// Count returns the number of findings with a status.
func (r Report) Count(status string) (n int) {
	for _, f := range r {
		if f.Status == status {
			n++
		}
	}
	return n
}

// Fixable reports whether the scripts fix any problem.
func (r Report) Fixable() bool {
	return slices.ContainsFunc(r, func(f Finding) bool { return f.Status == Problem && f.Fix != "" })
}

// At returns a copy of r that is formatted with complete commands.
func (r Report) At(local advise.Local) Report {
	r = slices.Clone(r)
	for i := range r {
		r[i].local = local
	}
	return r
}

// indent is as wide as the status and the area.
const indent = "                    "

// String formats every finding for a file or a pipe.
func (r Report) String() string { return r.Format(0) }

// Format formats every finding. width is as for advise.Format.
func (r Report) Format(width int) string {
	var b strings.Builder
	for _, f := range r {
		b.WriteString(advise.Format(f.explain(), fmt.Sprintf("%-8s %-10s ", f.Status, f.Area), width))
	}
	return b.String()
}

// statement returns Message without the risk.
func (f Finding) statement() string { return cmp.Or(f.what, f.Message) }

// Redact applies replace to the messages.
func (r Report) Redact(replace func(string) string) {
	for i, f := range r {
		r[i].Message, r[i].what, r[i].risk = replace(f.Message), replace(f.what), replace(f.risk)
	}
}

func (f Finding) explain() problem.Message {
	m := problem.Message{Text: f.statement(), Impact: quoting.Terminal(f.risk)}
	if !f.multiline {
		m.Text = quoting.Terminal(m.Text)
	}
	if f.Restart {
		m.Text += " (needs a restart of PostgreSQL)"
	}
	switch {
	case f.Remedy == "" && f.Fix != "":
		f.steps = []string{problem.Run(f.Fix)}
	case f.Remedy != problem.Sentence(f.steps...): // a managed service has its own
		f.steps = []string{f.Remedy}
	}
	m.Steps = problem.Steps(f.steps...)
	return f.local.Message(m.WithHint(f.hint))
}

// prefixLines prefixes every line, so that a line break in a table's name cannot end a comment.
func prefixLines(prefix, text string) string {
	return prefix + strings.NewReplacer("\n", "\n"+prefix, "\r", "\n"+prefix).Replace(text) + "\n"
}

// section collects the findings of one area.
type section struct {
	area  string
	found Report
}

// add adds a finding. The caller may fill in its other fields until the next call.
func (s *section) add(id problem.ID, status, format string, args ...any) *Finding {
	s.found = append(s.found, Finding{
		ID: id, Status: status, Area: s.area, Message: fmt.Sprintf(format, args...),
		multiline: slices.ContainsFunc(args, func(arg any) bool { _, isError := arg.(error); return isError }),
	})
	return &s.found[len(s.found)-1]
}

// addAbout is add for a finding that can concern many subjects. Those with the same id are of one kind.
func (s *section) addAbout(id problem.ID, subject, status, format string, args ...any) *Finding {
	f := s.add(id, status, format, args...)
	f.subject, f.kind = subject, string(id)
	return f
}

// failedFor is failed for an error that can concern many subjects.
func (s *section) failedFor(subject string, err error) bool {
	first := len(s.found)
	failed := s.failed(err)
	for i := range s.found[first:] {
		s.found[first+i].subject = subject
	}
	return failed
}

// failed adds a problem for each refusal in err, or for err itself. It reports whether err is not nil. To name
// the condition, use problem.WithID.
func (s *section) failed(err error) bool {
	refusal, refused := errors.AsType[*checkpoint.Refusal](err)
	about, hasTable := errors.AsType[*survey.TableError](err)
	joined, isJoined := err.(interface{ Unwrap() []error })
	switch {
	case err == nil:
	case isJoined && refused:
		for _, err := range joined.Unwrap() {
			s.failed(err)
		}
	case hasTable && !isJoined:
		s.failedFor(about.Table, about.Err)
	case refused:
		text := advise.WithoutRemedy(refusal)
		if !slices.ContainsFunc(s.found, func(f Finding) bool { return f.Message == text }) {
			f := s.add(cmp.Or(problem.IDOf(err), refusalID(refusal.Change)), Problem, "%s", text)
			f.Remedy, f.Fix, f.Restart = refusal.Remedy, refusal.SQL, refusal.Restart
			f.what = advise.WithoutRemedy(&checkpoint.Refusal{What: refusal.What, Err: refusal.Err})
			f.risk, f.steps = refusal.Risk, advise.Steps(refusal)
			f.multiline, f.change = refusal.Err != nil, refusal.Change
			f.purpose = purposeOf(f.change)
		}
	default:
		s.add(cmp.Or(problem.IDOf(err), "check-failed"), Problem, "%v", err).hint = connect.HintOf(err)
	}
	return err != nil
}

// list formats the first few names.
func list(names []string) string { return problem.List(names) }
