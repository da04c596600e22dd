package kafka

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/errgroup"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/router"
)

// Check returns, by topic, the errors with which Ensure would reject names. It creates nothing. A topic that has
// passed is not checked again. If Kafka does not answer, Check returns the previous results with the error.
// Only one goroutine may call it at a time.
func (c *Topics) Check(ctx context.Context, names []string, spec TopicSpec) (map[string]error, error) {
	var todo []string
	listed := map[string]bool{}
	for _, name := range names {
		if _, outdated := c.recheck.LoadAndDelete(name); outdated {
			delete(c.checked, name)
		}
		if last, checked := c.checked[name]; !listed[name] && (last != nil || !checked && c.state(name) == nil) {
			todo, listed[name] = append(todo, name), true
		}
	}
	var group errgroup.Group
	var mu sync.Mutex // guards c.checked
	group.SetLimit(parallelRequests)
	for chunk := range slices.Chunk(todo, topicsPerRequest) {
		group.Go(func() error {
			rejected := map[string]error{}
			missing, err := c.checkExisting(ctx, chunk, spec, rejected)
			if err == nil {
				err = c.checkMissing(ctx, missing, spec, rejected)
			}
			if err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			for _, name := range chunk {
				c.checked[name] = rejected[name]
			}
			return nil
		})
	}
	return c.checked, group.Wait()
}

// checkExisting adds unusable topics to rejected, and returns the missing ones in the order of names.
func (c *Topics) checkExisting(
	ctx context.Context, names []string, spec TopicSpec, rejected map[string]error,
) ([]string, error) {
	md, err := fetchMetadata(ctx, c.cl, names)
	if err != nil {
		return nil, err
	}
	var found []foundTopic
	missing := map[string]bool{}
	for i := range md {
		switch name, err := *md[i].Topic, kerr.ErrorForCode(md[i].ErrorCode); {
		case err == nil:
			c.noteReplicas(md[i].Partitions)
			state := &topicState{Topic: router.Topic{Name: name}, id: topicID(md[i].TopicID), seen: c.now()}
			found = append(found, foundTopic{topic: state})
		case errors.Is(err, kerr.UnknownTopicOrPartition):
			missing[name] = true
		case !kerr.IsRetriable(err):
			rejected[name] = topicError("look up", name, err, "")
		}
	}
	if err := c.describe(ctx, found); err == nil {
		c.storeDescriptions(found)
	} else if checkpoint.IsRefusal(err) { // other errors are transient, and left to Ensure
		for i, f := range found {
			if err := c.describe(ctx, found[i:i+1]); checkpoint.IsRefusal(err) {
				rejected[f.topic.Name] = err
			}
		}
	}
	uncompacted, _ := c.refuseUncompacted(ctx, found, spec) // the error is transient too
	maps.Copy(rejected, uncompacted)
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !missing[name] }), ctx.Err()
}

// storeDescriptions keeps the topics' configurations for Ensure. With thousands of topics, a broker needs seconds to
// describe them.
func (c *Topics) storeDescriptions(found []foundTopic) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range found {
		c.described[f.topic.Name] = f.topic
	}
}

// reuseDescriptions gives topics the configurations that Check has just read. It returns the other topics.
func (c *Topics) reuseDescriptions(found []foundTopic) (rest []foundTopic) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, f := range found {
		known := c.described[f.topic.Name]
		delete(c.described, f.topic.Name)
		if known != nil && known.id != "" && known.id == f.topic.id && c.now().Sub(known.seen) < maxDescriptionAge {
			found[i].topic = known
		} else {
			rest = append(rest, f)
		}
	}
	return rest
}

// checkMissing adds the topics that cannot be created to rejected.
func (c *Topics) checkMissing(ctx context.Context, names []string, spec TopicSpec, rejected map[string]error) error {
	if !spec.Create {
		missing, err := c.Missing(ctx, names)
		for _, name := range missing {
			rejected[name] = c.missingTopics([]string{name}, spec)
		}
		return err
	}
	// Kafka treats '.' and '_' as equal, but a dry run compares a name only with existing topics.
	taken := map[string]string{}
	for _, name := range names {
		if key := strings.ReplaceAll(name, ".", "_"); taken[key] == "" {
			taken[key] = name
		} else {
			rejected[name] = &router.TopicNameError{Name: name, Reason: "it collides with topic " + taken[key]}
		}
	}
	found, err := c.tryCreate(ctx, slices.Sorted(maps.Values(taken)), spec)
	maps.Copy(rejected, found.rejected)
	return errors.Join(err, found.passing)
}

// topicID formats an ID as kafka-topics.sh does. It returns "" for a broker without topic IDs.
func topicID(id [16]byte) string {
	if id == [16]byte{} {
		return ""
	}
	return base64.RawURLEncoding.EncodeToString(id[:])
}

// ID returns the ID that a topic had when Ensure added it, or "" if that is unknown.
func (c *Topics) ID(name string) string {
	if t := c.state(name); t != nil {
		return t.id
	}
	return ""
}

// CurrentIDs asks Kafka for the IDs of topics. One that is missing or denied has "". Any goroutine may call it.
func (c *Topics) CurrentIDs(ctx context.Context, names []string) (map[string]string, error) {
	md, err := fetchMetadata(ctx, c.cl, slices.Compact(slices.Sorted(slices.Values(names))))
	if err != nil {
		return nil, err
	}
	ids := make(map[string]string, len(md))
	for i := range md {
		ids[*md[i].Topic] = topicID(md[i].TopicID)
	}
	return ids, nil
}

// offsetsTimeout limits the wait for end offsets. A partition without a leader must not hold up a start.
const offsetsTimeout = 5 * time.Second

// Deleted returns the topics that were deleted, even if they exist again. written maps topics that once had records to
// their IDs, or to "". Without IDs, a recreated topic is recognized only until something is written to it.
func (c *Topics) Deleted(ctx context.Context, written map[string]string) ([]string, error) {
	md, err := fetchMetadata(ctx, c.cl, slices.Sorted(maps.Keys(written)))
	if err != nil {
		return nil, err
	}
	var recreated, failed, withoutID []string
	for i := range md {
		switch name, id := *md[i].Topic, topicID(md[i].TopicID); {
		case kerr.IsRetriable(kerr.ErrorForCode(md[i].ErrorCode)):
			failed = append(failed, name)
		case md[i].ErrorCode != 0: // Ensure reports it
		case id == "" || written[name] == "":
			withoutID = append(withoutID, name)
		case Recreated(written[name], id):
			recreated = append(recreated, name)
		default:
			c.intact[name] = id
		}
	}
	missing, err := c.Missing(ctx, failed)
	if err != nil {
		return nil, err
	}
	if len(missing) < len(failed) { // the ID of such a topic was not compared
		return nil, fmt.Errorf("look up topics %s: their metadata is not available yet", listTopics(failed))
	}
	empty := c.neverWritten(ctx, withoutID)
	emptied := slices.DeleteFunc(withoutID, func(name string) bool { return !empty[name] })
	return slices.Concat(missing, recreated, emptied), nil
}

// neverWritten reports for each topic whether its end offsets are all 0. Retention and compaction never lower them.
// The result lacks a topic if one of its offsets is not known.
func (c *Topics) neverWritten(ctx context.Context, names []string) map[string]bool {
	empty := map[string]bool{}

	for chunk := range slices.Chunk(names, topicsPerRequest) {
		ctx, cancel := context.WithTimeout(ctx, offsetsTimeout)
		ends, err := kadm.NewClient(c.cl).ListEndOffsets(ctx, chunk...)
		cancel()
		if err != nil {
			break // the result may lack partitions
		}
		for topic, partitions := range ends {
			known, written := len(partitions) > 0, false
			for _, p := range partitions {
				known = known && p.Err == nil
				written = written || p.Offset != 0
			}
			if known {
				empty[topic] = !written

			}
		}
	}
	return empty
}

// Recreated reports whether two IDs show that a topic was deleted and created again. An unknown ID is empty, and shows
// nothing.
func Recreated(was, now string) bool { return was != "" && now != "" && was != now }

// MayBeGone reports whether the topic that had the ID was cannot be shown to exist still. Unlike Recreated, it counts an
// unknown present ID, which a missing topic has. It is for callers that must not rely on the former topic's records.
func MayBeGone(was, now string) bool { return was != "" && was != now }

// IsOther reports whether now is known to be another topic than was: it has another name, or it was created again.
func IsOther(was, now checkpoint.Topic) bool {
	return was.Name != now.Name || Recreated(was.ID, now.ID)
}
