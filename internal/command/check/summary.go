package check

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/replication"
)

// Summary says what the connector will capture.
type Summary struct {
	// These three count the tables that are ready, by how they are captured.
	Keyed    int `json:"tables_with_key"`
	Keyless  int `json:"tables_without_key"`
	Outboxes int `json:"outbox_tables"`
	// Snapshots counts the selected tables whose existing rows the configuration includes.
	Snapshots int `json:"tables_with_snapshot"`
	// Estimate is nil if no rows remain to be read, or if the sizes are unknown.
	Estimate *Estimate `json:"snapshot_estimate,omitempty"`
	// Blocked counts the selected tables that have a problem.
	Blocked int `json:"tables_with_problem"`
	// NotSelected counts the other tables of the database, by schema.
	NotSelected map[string]int `json:"tables_not_selected"`
	// Topics and Partitions are those of all selected tables except outboxes. Without Kafka, Partitions is 0.
	Topics     int `json:"topics"`
	Partitions int `json:"partitions"`
	// Columns is set with Options.Columns.
	Columns []TableColumns `json:"-"`

	topics                     []string
	selected, selectedOutboxes int // ready or not
	noEstimate                 error
}

// summarize counts the tables of the preview.
func (d *database) summarize(ctx context.Context) (*Summary, error) {
	primaryKeys, err := replication.PrimaryKeys(ctx, d.conn)
	if err != nil {
		return nil, err
	}
	p, o := d.preview, d.o.Survey
	s := &Summary{Blocked: len(p.SetAside), NotSelected: map[string]int{}, selected: len(p.Tables)}
	blocked, topics := map[string]bool{}, map[string]bool{}
	for _, a := range p.SetAside {
		blocked[a.Table] = true
	}
	var unread, backlogs []uint32
	for _, t := range p.Tables {
		name := t.String()
		outbox := d.o.isOutbox(name)
		if outbox {
			s.selectedOutboxes++
		} else {
			topics[p.TableTopic(t.Schema, t.Name)] = true
		}
		if d.o.Polling || outbox && o.Snapshot.ReadsOutbox(name) || !outbox && o.Snapshot.ReadsTable(t.Schema, t.Name) {
			s.Snapshots++
			if !d.o.Polling && d.facts.Checkpoint.Tables[t.OID].State != checkpoint.TableDone {
				if unread = append(unread, t.OID); outbox {
					backlogs = append(backlogs, t.OID)
				}
			}
		}
		switch {
		case blocked[name]:
		case outbox:
			s.Outboxes++
		case primaryKeys[t.OID] != nil, t.Identity == replication.IdentityIndex, len(glob.Value(o.Router.Keys, name)) > 0:
			s.Keyed++
		default:
			s.Keyless++
		}
	}
	for _, t := range p.NotSelected {
		s.NotSelected[t.Schema]++
	}
	s.topics = slices.Sorted(maps.Keys(topics))
	s.Topics = len(topics)
	if !d.o.SkipEstimate {
		s.Estimate, s.noEstimate = d.estimate(ctx, unread, backlogs) // a locked table is no problem of the connector
	}
	return s, nil
}

// maxReplicasPerBroker is the usual advice for the number of partition replicas on one broker.
const maxReplicasPerBroker = 4000

// countPartitions completes the summary, and warns if the new topics are too much for the brokers.
func (k *cluster) countPartitions(ctx context.Context, s *Summary) {
	existing, err := kafka.ListAll(ctx, k.client)
	if k.failed(err) {
		return
	}
	replicas := 0
	for _, name := range s.topics {
		n := existing[name]
		if spec := k.o.Topics.For(name); n == 0 {
			n = max(int(spec.Partitions), 1)
			replicas += n * max(int(spec.ReplicationFactor), 1)
		}
		s.Partitions += n
	}
	if each := replicas / max(len(k.brokers), 1); each > maxReplicasPerBroker {
		k.add("partitions-too-many", Warning, "the new topics put at least %d partitions on each broker", each).
			Remedy = "lower topics.partitions, and raise it for busy tables under topics.overrides; or select fewer tables"
	}
}

// String formats the summary for a terminal.
func (s *Summary) String() string {
	ready := quantity(s.Keyed+s.Keyless+s.Outboxes, "table")
	if s.Keyed+s.Keyless+s.Outboxes > 0 {
		ready += fmt.Sprintf(": %d with a key, %d without a key, %d as an outbox", s.Keyed, s.Keyless, s.Outboxes)
	}
	text := summaryLine("ready:", ready)
	if s.Blocked > 0 {
		text += summaryLine("blocked:", quantity(s.Blocked, "table")+", until the problems above are fixed")
	}
	return text + s.details()
}

// Selection is like String, but counts the selected tables whether or not they are ready.
func (s *Summary) Selection() string {
	selected := quantity(s.selected, "table")
	if s.selectedOutboxes > 0 {
		selected += fmt.Sprintf(", %d as an outbox", s.selectedOutboxes)
	}
	return summaryLine("selected:", selected) + s.details()
}

func summaryLine(label, text string) string { return fmt.Sprintf("%-10s %s\n", label, text) }

func (s *Summary) details() string {
	var b strings.Builder
	line := func(label, text string) { b.WriteString(summaryLine(label, text)) }
	line("snapshot:", "includes the existing rows of "+quantity(s.Snapshots, "table"))
	if s.noEstimate != nil {
		line("", "its size is not known: "+s.noEstimate.Error())
	} else if s.Estimate != nil {
		size, duration := s.Estimate.lines()
		line("", size)
		line("", duration)
	}
	var topics []string
	if s.Topics > 0 && s.Partitions > 0 {
		topics = append(topics, quantity(s.Topics, "topic")+" with "+quantity(s.Partitions, "partition")+" in all")
	} else if s.Topics > 0 {
		topics = append(topics, quantity(s.Topics, "topic"))
	}
	if s.selectedOutboxes > 0 {
		topics = append(topics, "the topics that the events name")
	}
	line("topics:", cmp.Or(strings.Join(topics, ", and "), "none"))
	total := 0
	var schemas []string
	for _, schema := range slices.Sorted(maps.Keys(s.NotSelected)) {
		total += s.NotSelected[schema]
		schemas = append(schemas, fmt.Sprintf("%d in %s", s.NotSelected[schema], schema))
	}
	if total > 0 {
		line("left out:", quantity(total, "table")+" that source.tables does not select: "+list(schemas))
	}
	return b.String()
}

// Totals counts the problems and warnings in one line, which follows the summary.
func (r Report) Totals() string {
	return fmt.Sprintf("%-10s %s, %s\n", "found:", quantity(r.Count(Problem), "problem"),
		quantity(r.Count(Warning), "warning"))
}

func quantity(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprint(n, " ", noun)
}
