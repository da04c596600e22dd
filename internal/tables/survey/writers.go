package survey

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/walrelay/walrelay/internal/outbox/ownership"
	"github.com/walrelay/walrelay/replication"
)

// writersInterval is the least time between two searches for other connectors, unless a topic is new. A search reads
// the checkpoint of each, so it is not part of every survey.
const writersInterval = time.Minute

// writers is what is known about the other connectors that write to this one's topics.
type writers struct {
	byTopic map[string][]ownership.Writer
	asked   map[string]bool // topics that the last search covered
	// due is the time of the next search; zero for none. One follows the start and each new topic, because two
	// connectors that enter a topic at the same time do not see each other.
	due   time.Time
	begun bool
}

func (w *writers) isDue(now time.Time) bool { return !w.due.IsZero() && now.After(w.due) }

// checkWriters finds tables that must not enter their topic because of another connector. A table that has written to
// its topic stays there, with a warning.
func (s *Surveyor) checkWriters(ctx context.Context, v *Result, tables []replication.Table) (found []SetAside) {
	if v.in.Writers == nil {
		return nil
	}
	topics, entering := map[string]bool{}, map[string][]replication.Table{}
	for _, t := range tables {
		topic := s.TableTopic(t.Schema, t.Name)
		topics[topic] = true
		if cp := v.in.Checkpoint; !s.captured[t.String()] && cp.Partitions[topic] == 0 &&
			cp.Members[t.String()].Topic.Name != topic {
			entering[topic] = append(entering[topic], t)
		}
	}
	w, now := &s.writers, time.Now()
	if !w.begun {
		w.begun, w.due = true, now.Add(writersInterval)
	}
	unknown := slices.ContainsFunc(slices.Collect(maps.Keys(entering)), func(topic string) bool { return !w.asked[topic] })
	due := v.in.Streaming && w.isDue(now)
	if unknown || v.in.AllReasons || due {
		byTopic, err := v.in.Writers(ctx, func(topic string) bool { return topics[topic] })
		w.asked, w.due = topics, time.Time{}
		if err != nil || unknown {
			w.due = now.Add(writersInterval)
		}
		w.byTopic = byTopic // after an error too
		if err != nil && !errors.Is(ctx.Err(), context.Canceled) {
			s.o.Logger.Warn().Err(err).Msg("cannot tell whether other connectors write to the same topics; retrying later")
		}
	}
	for topic, list := range entering {
		for _, t := range list {
			if refusal, strict := ownership.Conflict(s.o.Router, t.Schema, t.Name, w.byTopic[topic]); strict {
				a, _ := FromRefusal(t.OID, t.String(), refusal)
				a.mistake = true
				found = append(found, a)
			}
		}
	}
	if len(found) > 0 && w.due.IsZero() { // the other connector may be reset
		w.due = now.Add(writersInterval)
	}
	return found
}

// writerWarnings names one captured table whose keys can collide with those of another connector, and counts the rest.
func (s *Surveyor) writerWarnings(v *Result) []string {
	first, n := "", 0
	for _, t := range v.Selected {
		if len(s.writers.byTopic) == 0 || s.isOutbox(t) {
			continue
		}
		others := s.writers.byTopic[s.TableTopic(t.Schema, t.Name)]
		if r, _ := ownership.Conflict(s.o.Router, t.Schema, t.Name, others); r != nil {
			n++
			if n == 1 {
				first = fmt.Sprintf("%s: %s; to resolve: %s", r.What, r.Risk, r.Remedy)
			}
		}
	}
	switch {
	case n == 0:
		return nil
	case n > 1:
		first += fmt.Sprintf(" (likewise for %d more tables)", n-1)
	}
	return []string{first}
}
