package sweep

import (
	"cmp"
	"context"
	"slices"

	"github.com/walrelay/walrelay/internal/base/connect"
)

// listOffsets lists the end offsets for all repairs that wait for them.
func (s *Sweeper) listOffsets() {
	if s.listing {
		return
	}
	var waiting []*repair
	var sources []*source
	var topics []string
	for _, r := range s.repairs {
		if r.wantsOffsets && r.storedBy <= s.checkpoints {
			waiting, topics = append(waiting, r), append(topics, r.table.Topic)
			sources = append(sources, s.source(r))
		}
	}
	if len(waiting) == 0 {
		return
	}
	s.listing = true
	delay := s.listDelay
	s.o.Run(func(ctx context.Context) func() {
		if connect.Sleep(ctx, delay) != nil {
			return func() {}
		}
		found := inspectAll(ctx, s.o, topics, sources)
		return func() {
			s.listing, s.listDelay = false, 0
			for i, r := range waiting {
				if found[i].err == nil {
					s.listed(r, found[i])
				} else if s.listDelay == 0 {
					s.logRetry(topics[i], found[i].err)
					s.listDelay = s.backoff.Next()
				}
			}
			if delay > 0 && s.listDelay == 0 {
				s.backoff.Reset()
			}
		}
	})
}

// inspection is what a read must know about its topic before it begins.
type inspection struct {
	topicID  string
	end      []int64
	obstacle Obstacle
	err      error
}

// inspectAll inspects the topic of each source. One topic without an ACL or a leader fails a whole listing, which is
// then halved.
func inspectAll(ctx context.Context, o Options, topics []string, sources []*source) []inspection {
	ids, err := o.ReadTopicIDs(ctx, topics)
	if err != nil {
		return slices.Repeat([]inspection{{err: err}}, len(topics))
	}
	start, end, err := list(ctx, o.Topics, topics...)
	switch half := len(topics) / 2; {
	case err != nil && half > 0:
		first := inspectAll(ctx, o, topics[:half], sources[:half])
		return append(first, inspectAll(ctx, o, topics[half:], sources[half:])...)
	case forbidden(err):
		return []inspection{{obstacle: Denied}}
	case err != nil:
		return []inspection{{err: err}}
	}
	found := make([]inspection, len(topics))
	for i, topic := range topics {
		found[i].topicID, found[i].end = ids[topic], byPartition(end[topic])
		found[i].obstacle, found[i].err = sources[i].inspect(ctx, o.Topics, start[topic], end[topic])
	}
	return found
}

func (s *Sweeper) listed(r *repair, found inspection) {
	if s.repairs[r.table.String()] != r {
		return
	}
	r.wantsOffsets = false
	if found.obstacle != NoObstacle {
		s.host.Obstructed(r.table, r.Repair, found.obstacle)
	} else if r.table.Key != nil {
		r.Offsets, r.Topic.ID = found.end, cmp.Or(found.topicID, r.Topic.ID)
		s.store(r)
	}
}
