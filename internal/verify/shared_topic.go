package verify

import (
	"context"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/capture/fold"
)

// This file decides which records of a topic concern the table, if other tables or connectors write there too.

func (c *tablePass) newOwner() *fold.Owner {
	return fold.NewOwner(c.o.Router, c.comparison.topic, c.table.Schema, c.table.Name)
}

// withoutForeign returns a handler that drops the records whose header names another table or connector. It comes
// first: their positions are those of another server, and their schemas need not be decoded.
func (c *tablePass) withoutForeign(handle func(*kgo.Record) error) func(*kgo.Record) error {
	owner := c.newOwner()
	return func(r *kgo.Record) error {
		if whose, marked := owner.ByHeader(r); marked && whose == fold.Foreign {
			return nil
		}
		return handle(r)
	}
}

// recognizeOwn prepares s for records without that header. It refuses if none of them can be told apart.
func (c *tablePass) recognizeOwn(ctx context.Context, s *records) (err error) {
	s.owner = c.newOwner()
	if s.owner.Sharing().HasHeader() {
		s.neighbors = true
		return nil
	}
	if s.neighbors, err = c.sharesTopic(ctx, c.comparison.topic); err != nil || !s.neighbors || !c.format().Bare {
		return err
	}
	return &checkpoint.Refusal{
		What: fmt.Sprintf("topic %s holds several tables, and with format.envelope: false its records do not "+
			"identify their table", c.comparison.topic),
		Risk:   "rows of one table would look like those of another",
		Remedy: "give each table a topic (topics.table), or set topics.shared, or format.envelope: true",
	}
}

// sharesTopic reports whether the topic has records of another table of this connector. With envelopes, that includes
// tables that are no longer captured.
func (c *tablePass) sharesTopic(ctx context.Context, topic string) (bool, error) {
	topicOf := c.o.Router.TableTopic
	for _, t := range c.tables {
		if t.OID != c.table.OID && !t.Outbox && topicOf(t.Schema, t.Name) == topic {
			return true, nil
		}
	}
	exclusive := topicOf("a", c.table.Name) != topicOf("b", c.table.Name) &&
		topicOf(c.table.Schema, "a") != topicOf(c.table.Schema, "b")
	if exclusive || c.format().Bare {
		return false, nil
	}
	cp, err := c.checkpoint(ctx)
	for name, m := range cp.Members {
		schema, table, _ := strings.Cut(name, ".")
		if m.OID != c.table.OID && !m.Outbox && topicOf(schema, table) == topic {
			return true, nil
		}
	}
	return false, err
}

// mayBeOurs reports whether to fold the current record, which has no header that names its source. If it may also be
// somebody else's, it gets flagUnsure.
func (s *records) mayBeOurs(r *kgo.Record, e *fold.Envelope, last *partitionState) (ours bool, err error) {
	c := &s.change
	if r.Value == nil && !s.format.Bare { // a tombstone belongs to the delete before it
		return c.flags&flagNoPosition != 0 || c.order.comparePosition(last.foreign) != 0, nil
	}
	whose := fold.Foreign
	switch key := s.withoutSchema(r.Key); {
	case s.format.Bare:
		whose, err = s.owner.ByContent(r, key, nil)
	case s.neighbors && s.owner.OtherTable(e):
	default:
		whose, err = s.owner.ByContent(r, key, e)
	}
	if err != nil || whose >= fold.Unproven { // a delete needs more; see policy.Gate
		return err == nil, err
	}
	// A truncate, and rows without a key, cannot be told from ours once they are folded.
	if whose == fold.OtherConnector || whose == fold.Unsure && (s.keyless || e.Op == 't') {
		others, err := s.owner.OthersWrite()
		if err != nil {
			return false, err
		}
		if others {
			whose = fold.Foreign
		}
	}
	if whose == fold.Foreign {
		last.foreign = c.order
		return false, nil
	}
	c.flags |= flagUnsure
	return true, nil
}
