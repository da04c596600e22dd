package verify

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/naming"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/router/outbox"
)

// A comparison sees only the events whose rows still exist. So it cannot refute a warning that events are missing.

// eventWarning is such a warning.
type eventWarning struct {
	text      string
	dismissal string // the command that ends it
}

// addEventWarnings makes the outboxes with such a warning incomplete. An outbox of logical messages gets an entry.
func (v *run) addEventWarnings(ctx context.Context, report *Report) error {
	if len(v.o.Router.Outbox) == 0 {
		return nil
	}
	cp, err := v.checkpoint(ctx)
	if err != nil {
		return err
	}
	state, err := gapstate.Of(cp)
	if err != nil {
		return err
	}
	if comparesAll := len(v.o.Tables)+len(v.o.Outboxes) == 0; comparesAll {
		for _, prefix := range v.o.Messages {
			if name := undelivered.MessageOutbox(prefix); len(v.eventWarnings(cp, state, name)) > 0 {
				report.addOutbox(name)
			}
		}
	}
	for i := range report.Tables {
		if t := &report.Tables[i]; t.Kind == KindOutbox && t.Refused == "" && t.Differences() == 0 {
			t.explainWarnings(v.eventWarnings(cp, state, t.Table))
		}
	}
	return nil
}

// eventWarnings returns those of an outbox. A warning that names no table may concern every outbox.
func (v *run) eventWarnings(cp checkpoint.Checkpoint, state gapstate.State, name string) (list []eventWarning) {
	for _, mark := range cp.Members[name].Marks {
		if kind := stale.Parse(mark).Kind; kind == stale.Events || kind == stale.Lost {
			list = append(list, eventWarning{stale.Message(name, mark).Text, kind.Dismissal(name)})
		}
	}
	for _, text := range state.Losses {
		list = append(list, eventWarning{text, stale.Lost.Dismissal("")})
	}
	for _, i := range state.Incidents {
		concerns := i.Table == "" || i.Table == name
		if i.ID == gapstate.EventTopicDeleted {
			concerns = i.Table == "" || v.mayChooseTopic(name, i.Table)
		}
		if concerns && slices.Contains(missingEvents, i.ID) {
			list = append(list, eventWarning{i.Text, advise.Dismiss(i.ID, i.Table)})
		}
	}
	return list
}

// missingEvents lists the incidents that say so.
var missingEvents = []problem.ID{gapstate.EventTopicDeleted, "kafka-not-restored", rowsIgnored}

const rowsIgnored problem.ID = "outbox-rows-ignored"

// mayChooseTopic reports whether a topic fits the entry of an outbox.
func (v *run) mayChooseTopic(name, topic string) bool {
	schema, table, _ := strings.Cut(name, ".")
	return slices.ContainsFunc(v.o.Router.Outbox, func(entry outbox.Options) bool {
		isItsEntry := glob.Covers(entry.Schema+"."+entry.Table, name)
		if entry.Prefix != "" {
			isItsEntry = undelivered.MessageOutbox(entry.Prefix) == name
		}
		topics := entry.TopicGlob(v.o.Router.Prefix, naming.TopicSegment(schema), naming.TopicSegment(table))
		return isItsEntry && glob.Match(topics, topic)
	})
}

// explainWarnings records that an outbox without differences is not known to have all its events.
func (t *TableReport) explainWarnings(warnings []eventWarning) {
	var dismissals []string
	for _, w := range warnings {
		t.Notes = append(t.Notes, "the connector warns: "+w.text)
		if !slices.Contains(dismissals, w.dismissal) {
			dismissals = append(dismissals, w.dismissal)
		}
	}
	if len(warnings) > 0 {
		t.Incomplete = cmp.Or(t.Incomplete, "a warning concerns events that may have no row to be compared with")
		t.Remedy = "once the consumers are dealt with, run: " + strings.Join(dismissals, "; and: ")
	}
}
