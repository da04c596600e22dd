package capture

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/tables/membership"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
)

// Topics is what RefillTopics needs from Kafka.
type Topics interface {
	// Deleted returns the topics that were deleted, even if they exist again. written maps names to IDs.
	Deleted(ctx context.Context, written map[string]string) ([]string, error)
	// HasRecords reports whether a topic exists, and is not known to be empty.
	HasRecords(ctx context.Context, topic string) (bool, error)
	// Request writes a snapshot request to the checkpoint topic.
	Request(ctx context.Context, r checkpoint.Request) error
}

// RefillTopics finds topics that lack their tables' earlier records, because they were deleted or the configuration
// now names other topics or gives other keys. It requests a re-read of those tables. It returns all topics that should
// have records. Create them only afterwards: otherwise a crash in between could leave them empty.
//
// formerTopicOf, if not nil, names the topic that a release without members has used for a table.
func (p *Planner) RefillTopics(
	ctx context.Context, topics Topics, o router.Options, formerTopicOf func(schema, table string) string,
) ([]string, error) {
	if len(p.Checkpoint.Partitions)+len(p.Checkpoint.Members) == 0 {
		return nil, nil // a first start
	}
	list := p.Selection.Names
	if p.Selection.RereadLimit > 0 {
		list = p.Selection.Published // with their sizes
	}
	tables, err := list(ctx, p.Conn, p.Subscribed)
	if err != nil {
		return nil, err
	}
	cp, rules := p.Checkpoint, membership.NewRules(o)
	kept, moved := map[string][]snapshot.Table{}, map[string][]snapshot.Table{}
	ids, why := map[string]string{}, map[string]string{}
	for _, t := range tables {
		if p.BlockedTopics[o.TableTopic(t.Schema, t.Name)] != nil {
			continue
		}
		if err := p.checkPlacement(ctx, topics, o, t); err != nil {
			return nil, err
		}
		topic, was := o.TableTopic(t.Schema, t.Name), storedTopic(cp.Members[t.String()])
		p.State.topics[t.String()] = topic
		if cp.Members == nil && formerTopicOf != nil && cp.Partitions[formerTopicOf(t.Schema, t.Name)] > 0 {
			was.Name = formerTopicOf(t.Schema, t.Name)
		}
		switch keyForm := cp.Members[t.String()].KeyForm; {
		case t.Outbox || p.willBeReplaced(t):
		case was.Name != "" && was.Name != topic && cp.Partitions[was.Name]+cp.Partitions[topic] > 0:
			moved[topic], why[topic] = append(moved[topic], t), logmsg.TopicChanged
		case was.Name == topic && cp.Partitions[topic] > 0 && keyForm != rules.KeyForm(t.Schema, t.Name):
			moved[topic], why[topic] = append(moved[topic], t), cmp.Or(why[topic], logmsg.KeysChanged)
		case cp.Partitions[topic] > 0:
			kept[topic], ids[topic] = append(kept[topic], t), cmp.Or(ids[topic], was.ID)
		}
	}
	deleted, err := topics.Deleted(ctx, ids)
	if err != nil {
		return nil, err
	}
	for _, topic := range deleted {
		unfilled, err := p.doubtCopies(ctx, topics, topic, kept[topic])
		if err != nil {
			return nil, err
		}
		if err := p.refill(ctx, topics, topic, append(unfilled, moved[topic]...), logmsg.TopicDeleted); err != nil {
			return nil, err
		}
		delete(moved, topic)
	}
	for _, topic := range slices.Sorted(maps.Keys(moved)) {
		if err := p.refill(ctx, topics, topic, moved[topic], why[topic]); err != nil {
			return nil, err
		}
	}
	return slices.AppendSeq(slices.Collect(maps.Keys(kept)), maps.Keys(moved)), nil
}

// doubtCopies has the tables without a key compared if their new topic has records, as on a mirror. A read would double
// their rows, unless a truncate precedes it. It returns the other tables.
func (p *Planner) doubtCopies(
	ctx context.Context, topics Topics, topic string, tables []snapshot.Table,
) (others []snapshot.Table, err error) {
	for _, t := range tables {
		var isCopied bool
		if checkpoint.HasNoKey(p.Checkpoint.Members[t.String()]) && p.Selection.Wanted(t) {
			if isCopied, err = topics.HasRecords(ctx, topic); err != nil {
				return nil, err
			}
		}
		p.State.copied[t.OID] = isCopied
		if !isCopied {
			others = append(others, t)
		}
	}
	return others, nil
}

// storedTopic returns a member's topic. Its repair may know the ID before a catalog poll has stored it.
func storedTopic(m checkpoint.Member) checkpoint.Topic {
	if m.Topic.ID == "" && m.Repair != nil && m.Repair.Topic.Name == m.Topic.Name {
		return m.Repair.Topic
	}
	return m.Topic
}

// willBeReplaced reports whether all rows of a table are still to come.
func (p *Planner) willBeReplaced(t snapshot.Table) bool {
	progress := p.Checkpoint.Tables[t.OID]
	r := progress.Request
	if checkpoint.HasLeft(p.Checkpoint.Members[t.String()]) {
		return true
	}
	if progress.State != checkpoint.TableWaiting || r == nil || r.Where != "" {
		return false
	}
	return r.Replace || tablestate.IsAutomatic(r)
}

// isBlocked reports whether the topic of a table is one of Planner.BlockedTopics.
func (p parts) isBlocked(t snapshot.Table) bool {
	blocked := p.o.Planner.BlockedTopics
	return len(blocked) > 0 && blocked[p.o.Topic(t.Schema, t.Name).Name] != nil
}

// recordTopics stores the tables' topics in their members, for the next start's RefillTopics. This start's requests
// are durable by now.
func (r *roster) recordTopics() {
	seen := r.o.State.topics
	r.o.State.topics = make(map[string]string, len(seen))
	for _, t := range r.schedule.Published {
		if t.Outbox || r.isBlocked(t) {
			continue
		}
		was, now := r.members.Member(t.String()).Topic, r.o.Topic(t.Schema, t.Name)
		if former := seen[t.String()]; former != "" && former != now.Name {
			r.detector.Moved(t)
		}
		r.detector.CompareTopic(t)
		r.o.State.topics[t.String()] = now.Name
		usedBefore := was.Name != now.Name && r.o.Planner.Checkpoint.Partitions[now.Name] > 0
		if r.o.State.copied[t.OID] {
			r.members.MarkDue(t, tablestate.Need{Cause: stale.InDoubt, Why: stale.WhyCopiedTopic})
		} else if kafka.Recreated(was.ID, now.ID) && !usedBefore {
			r.members.TopicReplaced(t)
		}
		if mark, ok := r.o.State.unfilled[t.OID]; ok && r.o.Planner.Selection.Wanted(t) {
			r.members.MarkDue(t, tablestate.Need{Cause: tablestate.CauseTopic, Why: stale.Subject(mark.Text)})
		} else if ok {
			r.members.MarkStale(t.String(), t.OID, stale.Parse(mark), mark.Text)
		}
		delete(r.o.State.unfilled, t.OID)
		delete(r.o.State.copied, t.OID)
		r.members.SetTopic(t.String(), now, r.o.Rules.KeyForm(t.Schema, t.Name), r.o.Rules.Placement(t.Schema, t.Name))
	}
}

// refill requests a re-read of a topic's tables. For a table without snapshots it reports the repair command. One above
// snapshot.reread-limit waits for approval.
func (p *Planner) refill(ctx context.Context, topics Topics, topic string, tables []snapshot.Table, why string) error {
	// The ID is fixed, so a start that fails repeatedly makes only one request.
	r := checkpoint.Request{ID: tablestate.ForTopic.ID(topic), At: time.Now()}
	for _, t := range tables {
		facts := tablestate.Facts{Wanted: p.Selection.Wanted(t), Keyed: true} // a new topic needs no truncate
		_, facts.AboveLimit = tablestate.AboveLimit(t.Estimate, p.Checkpoint.Tables[t.OID], p.Selection.RereadLimit)
		switch decided := tablestate.Decide(tablestate.OriginDetected, facts); {
		case decided.Reads():
			r.Tables = append(r.Tables, t.String())
			continue
		case decided == tablestate.PlanAskApproval:
			p.State.unfilled[t.OID] = stale.Mark{Kind: stale.Unfilled}.WithText("topic " + topic + " lacks its earlier rows")
			continue
		}
		mark, repair := stale.Mark{Kind: stale.Unfilled, Remedy: stale.Resend}, advise.Resend(t.String())
		if why != logmsg.TopicDeleted && p.Checkpoint.Partitions[topic] > 0 { // it has keys that must go
			mark.Remedy, repair = stale.Refill, advise.Replace(t.String())
		}
		p.State.unfilled[t.OID] = mark.WithText(fmt.Sprintf("topic %s lacks the earlier rows of %s", topic, t))
		p.Logger.Error().Str("topic", topic).Str("table", t.String()).Str("hint", repair).
			Msg(why + " without its earlier rows, because snapshots of the table are off")
	}
	if len(r.Tables) == 0 {
		return nil
	}
	slices.Sort(r.Tables)
	if err := topics.Request(ctx, r); err != nil {
		return fmt.Errorf("request a snapshot for topic %s: %w", topic, err)
	}
	p.Logger.Warn().Str("topic", topic).Strs("tables", r.Tables).Str("request", r.ID).
		Msg(why + " and re-reading its tables")
	return nil
}
