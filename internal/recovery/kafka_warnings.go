package recovery

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/outbox/absent"
	"github.com/walrelay/walrelay/internal/recovery/resend"
	"github.com/walrelay/walrelay/router/outbox"
	"github.com/walrelay/walrelay/snapshot"
)

const (
	// notRestored is the incident for what the new topics lack, and the recovery cannot give them.
	notRestored problem.ID = "kafka-not-restored"

	askConsumers = "check whether the consumers have read them"
)

// entryOf returns the entry of an outbox under the table's own name, or nil.
func (s *session) entryOf(table snapshot.Published) *outbox.Options {
	entries := map[string]outbox.Options{}
	for _, entry := range s.o.Router.Outbox {
		if entry.Prefix == "" {
			entries[entry.Schema+"."+entry.Table] = entry
		}
	}
	entry, found := glob.Lookup(entries, table.String())
	if !found {
		return nil
	}
	entry.Schema, entry.Table = table.Schema, table.Name
	return &entry
}

// patternOf returns the topics that the rows of an outbox can choose.
func (s *session) patternOf(table snapshot.Published) absent.Pattern {
	entry := s.entryOf(table)
	if entry == nil {
		return "*"
	}
	return absent.PatternOf(s.o.Router, entry, table.Schema, table.Name)
}

// isAllInWAL reports whether the retained WAL has every event of an outbox.
func (s *session) isAllInWAL(table snapshot.Published) bool {
	return slices.Contains(s.facts.State.BeganEmpty, table.OID) && s.Live.Members[table.String()].Began.LSN >= s.Oldest
}

// kafkaWarnings returns what the topics may lack after the recovery: one incident for each outbox that is concerned, and
// one for the rest.
func (s *session) kafkaWarnings() (list []gapstate.Incident) {
	t := s.topics
	if isRepeat := !t.isNew && s.facts.State.Resending != ""; isRepeat { // the first attempt has stored its warnings
		return nil
	}
	var texts []string
	if t.events != nil {
		owned := map[string]bool{}
		for _, table := range t.outboxes {
			gone := s.goneTopicsOf(table)
			for _, topic := range gone {
				owned[topic] = true
			}
			if w, isDue := s.outboxWarning(table, gone); isDue {
				list = append(list, w)
			}
		}
		texts = s.otherEvents(owned)
	}
	isRead := func(table snapshot.Published) bool { return s.o.Snapshot.ReadsTable(table.Schema, table.Name) }
	if unread := slices.DeleteFunc(slices.Clone(t.tables), isRead); len(unread) > 0 && s.Live.IsZero() {
		texts = append(texts, "the topics of these tables may lack earlier changes, and their snapshots are off: "+listOf(unread))
	}
	if len(texts) > 0 {
		list = append(list, gapstate.Incident{ID: notRestored, Text: strings.Join(texts, "; "), Remedy: askConsumers})
	}
	return list
}

// goneTopics returns the topics that may lack events from before the WAL.
func (s *session) goneTopics() []string {
	if s.topics.cause == gapstate.TopicsDeleted {
		return slices.Clone(s.topics.suspects)
	}
	return slices.Clone(s.topics.events.Gone)
}

// goneTopicsOf returns those of goneTopics that an outbox may have used. Outboxes often share a template, so a topic does
// not count if it is another outbox's, and all rows of this one have other topics.
func (s *session) goneTopicsOf(table snapshot.Published) []string {
	events, pattern := s.topics.events, s.patternOf(table)
	own := events.Outbox(table.OID)
	showsTopics := own.IsRead && len(own.Topics) > 0
	return slices.DeleteFunc(s.goneTopics(), func(topic string) bool {
		if own.Topics[topic] {
			return false
		}
		isAnothers := showsTopics && events.IsUsed(topic)
		return isAnothers || !pattern.Fits(topic)
	})
}

// outboxWarning returns the incident of an outbox, with a command for only the topics that may lack its rows.
func (s *session) outboxWarning(table snapshot.Published, gone []string) (w gapstate.Incident, isDue bool) {
	t, name := s.topics, table.String()
	if t.cause == gapstate.TopicsDeleted && len(gone) == 0 {
		return w, false
	}
	own := t.events.Outbox(table.OID)
	texts, lacking := withheldTexts(own.Withheld), maps.Clone(own.Lacking)
	anyTopic := s.uncheckedEvents()
	isUnread := slices.ContainsFunc(t.unread, func(u snapshot.Published) bool { return u.OID == table.OID })
	if isUnread && t.cause == gapstate.CheckpointCopied && s.o.Snapshot.ReadsOutbox(name) {
		anyTopic = append(anyTopic, "the read of its existing rows was not finished, and is given up")
	}
	texts = append(texts, anyTopic...)
	isUnlimited := len(anyTopic) > 0
	if !s.isAllInWAL(table) {
		history := s.lackingHistory(gone)
		texts = append(texts, history...)
		if showsNoTopic := len(history) > 0 && len(gone) == 0; showsNoTopic && !own.IsRead {
			isUnlimited = true
		}
	}
	isUnroutable := own.Withheld[resend.Unroutable] > 0
	if isUnroutable && t.cause != gapstate.TopicsDeleted {
		isUnlimited = true
	}
	for _, topic := range gone {
		if isUnroutable || !t.events.Fills(table.OID, topic) {
			lacking[topic] = true
		}
	}
	w = gapstate.Incident{
		ID: notRestored, Table: name, Text: "events of outbox " + name + " may be missing: " + strings.Join(texts, "; "),
		Remedy: "only those whose rows are deleted or older than the retention are missing, so " + askConsumers,
	}
	if isUnlimited || len(lacking) > 0 {
		topics := slices.Sorted(maps.Keys(lacking))
		if isUnlimited || s.patternOf(table).IsFixed() {
			topics = nil
		}
		where := own.Recent
		if isUnlimited {
			where = ""
		}
		w.Remedy = "if consumers need them, and the outbox still has their rows, send those that the topics lack"
		w.Command = advise.ReplayOutbox(name, where, true, topics...)
	}
	return w, len(texts) > 0
}

// otherEvents describes the missing events that belong to no outbox table. owned has the topics that do.
func (s *session) otherEvents(owned map[string]bool) (texts []string) {
	t := s.topics
	isForMessages := func(topic string) bool {
		return topic == s.o.Router.MessageTopic || slices.ContainsFunc(s.o.Router.Outbox, func(entry outbox.Options) bool {
			return entry.Prefix != "" && absent.PatternOf(s.o.Router, &entry, "", "").Fits(topic)
		})
	}
	gone := slices.DeleteFunc(s.goneTopics(), func(topic string) bool { return !isForMessages(topic) })
	hasMessages := len(s.o.Messages) > 0
	if t.cause == gapstate.TopicsDeleted {
		hasMessages = len(gone) > 0
	}
	lacks := slices.Concat(withheldTexts(t.events.Outbox(0).Withheld), s.uncheckedEvents(), s.lackingHistory(gone))
	if len(lacks) > 0 && hasMessages {
		texts = append(texts, "logical messages may be missing: "+strings.Join(lacks, "; "))
	}
	var former []string
	if rest := slices.DeleteFunc(s.goneTopics(), func(topic string) bool { return owned[topic] || isForMessages(topic) }); len(rest) > 0 {
		former = s.lackingHistory(rest)
	}
	for _, oid := range slices.Sorted(maps.Keys(t.events.Outboxes)) {
		if oid != 0 && !slices.ContainsFunc(t.outboxes, func(table snapshot.Published) bool { return table.OID == oid }) {
			former = append(former, withheldTexts(t.events.Outboxes[oid].Withheld)...)
		}
	}
	if len(former) > 0 {
		texts = append(texts, "events of a former outbox or route may be missing: "+strings.Join(former, "; "))
	}
	return texts
}

// withheldTexts describes the events of the WAL that may be missing, and are not sent.
func withheldTexts(withheld map[resend.Reason]int64) (texts []string) {
	for _, why := range []resend.Reason{resend.Unroutable, resend.Emptied, resend.Unmirrored, resend.Unfilled} {
		if n := withheld[why]; n > 0 {
			texts = append(texts, fmt.Sprintf("%d events %s", n, why))
		}
	}
	return texts
}

// uncheckedEvents says why any topic may lack events, if there is such a reason.
func (s *session) uncheckedEvents() []string {
	switch t := s.topics; {
	case !t.isNew:
	case !works(s.facts.Anchor):
		return []string{"without an anchor slot, nothing shows whether the topics have the delivered events"}
	case t.cause == gapstate.CheckpointCopied && s.Oldest > s.Live.Position.LSN:
		return []string{"the copied checkpoint is older than the WAL, which begins at " + s.checkedFrom()}
	}
	return nil
}

// lackingHistory describes the events that precede the retained WAL, if they may be missing. gone is a part of goneTopics.
func (s *session) lackingHistory(gone []string) []string {
	switch t := s.topics; {
	case len(gone) > 0:
		return []string{fmt.Sprintf("these topics may lack events from before %s, where the WAL begins: %s",
			s.checkedFrom(), wording.List(gone, shownTables))}
	case t.cause == gapstate.CheckpointMissing && !t.events.HasRecords:
		return []string{"the WAL shows none of their topics, and begins at " + s.checkedFrom()}
	}
	return nil
}
