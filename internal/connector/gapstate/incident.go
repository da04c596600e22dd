package gapstate

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
)

// Incident is something that has happened, and that no repair of a table undoes. Unlike a stale mark, it needs no
// table, and changes no decision of a repair, a recovery or verify. It only stays in the status until it is dismissed.
type Incident struct {
	ID      problem.ID `json:"id"`
	Table   string     `json:"table,omitempty"` // or a topic; empty for the whole connector
	Text    string     `json:"text"`
	Remedy  string     `json:"remedy,omitempty"`
	Command string     `json:"command,omitempty"` // follows Remedy
	// Later holds the other texts with which the same id has been reported for Table since.
	Later []string `json:"later,omitempty"`
	// TopicID, if not empty, ends the incident once Table has a topic with another ID.
	TopicID string `json:"topic_id,omitempty"`
	// KeyPartitions has, by topic, the partition counts that keys are divided among once the incident is dismissed.
	KeyPartitions map[string]int32 `json:"key_partitions,omitempty"`
	// Fact, if it has a key, is stored too. If it is stored already, the incident is ignored. An incident without an ID
	// only stores its fact.
	Fact Fact `json:"-"`
}

func (i Incident) repeats(earlier Incident) bool {
	return i.ID == earlier.ID && i.Table == earlier.Table
}

// Texts returns Text and Later.
func (i Incident) Texts() []string { return append([]string{i.Text}, i.Later...) }

// Problem returns the warning for the status.
func (i Incident) Problem() problem.Problem {
	p := problem.Problem{ID: i.ID, Code: problem.Incident, Warning: true, Text: strings.Join(i.Texts(), "; later: ")}
	if i.Table != "" {
		p.Tables, p.Kind = []string{i.Table}, i.Table // each has its own commands
	}
	remedy := i.Remedy
	if i.Command != "" {
		remedy += ": " + problem.Run(i.Command)
	}
	steps := []string{remedy, "then end this warning with: " + problem.Run(advise.Dismiss(i.ID, i.Table))}
	p.Remedy, p.Message.Steps = problem.Sentence(steps...), problem.Steps(steps...)
	return p
}

const (
	// maxAlike limits the checkpoint of a connector with thousands of outboxes or topics.
	maxAlike = 20
	// maxLater limits an incident that repeats with every signal or transaction.
	maxLater = 4
)

// withIncident returns list with i, and whether that differs. An incident with the same id for the same table gets the
// text and the command of i. withIncident does not change list.
func withIncident(list []Incident, i Incident) (_ []Incident, changed bool) {
	alike := 0
	for _, earlier := range list {
		if earlier.ID == i.ID {
			alike++
		}
	}
	if alike >= maxAlike && !slices.ContainsFunc(list, i.repeats) {
		remedy := "find them in the log"
		if len(i.KeyPartitions) > 0 {
			remedy += "; a dismissal without a table moves the keys of all such topics, so for each: " + i.Remedy
		}
		i = Incident{
			ID: i.ID, Text: "more tables or topics have the warning " + string(i.ID), Remedy: remedy,
			KeyPartitions: i.KeyPartitions,
		}
	}
	at := slices.IndexFunc(list, i.repeats)
	if at < 0 {
		return append(slices.Clip(list), i), true
	}
	if len(i.KeyPartitions) > 0 {
		counts := map[string]int32{}
		maps.Copy(counts, list[at].KeyPartitions)
		maps.Copy(counts, i.KeyPartitions)
		list, changed = slices.Clone(list), true
		list[at].KeyPartitions, list[at].Remedy = counts, i.Remedy // the dismissal moves keys from now on
	}
	isNewCommand := !strings.Contains(list[at].Command, i.Command)
	if isNewCommand && len(list[at].Later) <= maxLater { // the earlier one may cover other topics, so it stays
		list, changed = slices.Clone(list), true
		list[at].Remedy, list[at].Command = i.Remedy, strings.TrimPrefix(list[at].Command+"; "+i.Command, "; ")
	}
	texts := list[at].Texts()
	if slices.Contains(texts, i.Text) || len(list[at].Later) > maxLater {
		return list, changed
	}
	if len(list[at].Later) == maxLater {
		i.Text = "it has happened again; see the log"
	}
	list = slices.Clone(list)
	list[at].Later = append(texts[1:], i.Text)
	return list, true
}

// Add adds incidents and their facts, and reports whether s has changed.
func (s *State) Add(incidents ...Incident) (changed bool) {
	for _, i := range incidents {
		stored, added, isNews := false, false, true
		if i.Fact.Key != "" {
			stored, isNews = s.addFact(i.Fact)
		}
		if isNews && i.ID != "" {
			s.Incidents, added = withIncident(s.Incidents, i)
		}
		changed = changed || stored || added
	}
	return changed
}

// Inbox holds incidents until a checkpoint with them is committed, so that the end of a session loses none. The zero
// value is ready to use. It is safe for concurrent use.
type Inbox struct {
	mu      sync.Mutex
	pending []Incident
}

// Report has an incident stored with the next checkpoint. b may be nil, as in a replay, which has no status.
func (b *Inbox) Report(i Incident) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if i.Fact.Key != "" { // each fact counts, and is reported only once or twice
		b.pending = append(b.pending, i)
		return
	}
	var known []Incident
	for _, earlier := range b.pending {
		if earlier.ID == i.ID {
			known, _ = withIncident(known, earlier)
		}
	}
	if _, isNews := withIncident(known, i); isNews {
		b.pending = append(b.pending, i) // the earlier ones may be on their way to Kafka, so they must not change
	}
}

// Pending returns the incidents that may not be stored yet. The caller must not change them.
func (b *Inbox) Pending() []Incident {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.pending
}

// Stored removes the first n of Pending.
func (b *Inbox) Stored(n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.pending = b.pending[n:]
}
