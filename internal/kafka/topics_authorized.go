package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Authorized is what the brokers say about the principal's ACLs on a topic, which need not exist.
type Authorized struct {
	Hidden bool // not even Describe is allowed
	exists bool
	listed int32 // one bit for each kmsg.ACLOperation; not positive if the broker does not list them
}

// Denies reports whether the broker has listed the allowed operations, and op is not among them.
func (a Authorized) Denies(op kmsg.ACLOperation) bool { return a.listed > 0 && a.listed&(1<<op) == 0 }

// Allows reports whether the broker has listed op among the allowed operations.
func (a Authorized) Allows(op kmsg.ACLOperation) bool { return a.listed > 0 && !a.Denies(op) }

// ReadAuthorized returns the principal's rights by topic.
//
// Some services that are compatible with Kafka list wrong operations. proven, if not empty, is a topic that the principal
// is known to read and write, such as a connector's checkpoint topic. If its list lacks one of those, no list counts.
func ReadAuthorized(ctx context.Context, cl *Client, proven string, names ...string) (map[string]Authorized, error) {
	if proven != "" {
		names = append(slices.Clip(names), proven)
	}
	req := metadataRequest(slices.Compact(slices.Sorted(slices.Values(names)))...)
	req.IncludeTopicAuthorizedOperations = true
	resp, err := cl.Request(ctx, uncachedRequest{req})
	if err != nil {
		return nil, err
	}
	topics := map[string]Authorized{}
	for _, t := range resp.(*kmsg.MetadataResponse).Topics {
		if t.Topic != nil {
			topics[*t.Topic] = Authorized{
				Hidden: t.ErrorCode == kerr.TopicAuthorizationFailed.Code,
				exists: t.ErrorCode == 0, listed: t.AuthorizedOperations,
			}
		}
	}
	if own := topics[proven]; own.Denies(kmsg.ACLOperationRead) || own.Denies(kmsg.ACLOperationWrite) {
		for name, a := range topics {
			topics[name] = Authorized{Hidden: a.Hidden, exists: a.exists}
		}
	}
	return topics, nil
}

// TopicDenied reports whether err comes from a missing ACL on a topic. It does not tell which topic: after such an
// error the client fails all records of the transaction.
func TopicDenied(err error) bool { return errors.Is(err, kerr.TopicAuthorizationFailed) }

// Unwritable returns a refusal for each existing topic that the principal may not write to. A broker that does not
// list the authorized operations, or lists wrong ones, refuses only the topics that it hides.
func (c *Topics) Unwritable(ctx context.Context, names []string) (map[string]error, error) {
	return c.denied(ctx, names, kmsg.ACLOperationWrite, "write to")
}

// Unreadable is like Unwritable, for the topics that the principal may not read.
func (c *Topics) Unreadable(ctx context.Context, names []string) (map[string]error, error) {
	return c.denied(ctx, names, kmsg.ACLOperationRead, "read")
}

func (c *Topics) denied(ctx context.Context, names []string, op kmsg.ACLOperation, verb string) (map[string]error, error) {
	refusals := map[string]error{}
	for chunk := range slices.Chunk(names, topicsPerRequest) {
		rights, err := ReadAuthorized(ctx, c.cl, c.Proven, chunk...)
		if err != nil {
			return nil, fmt.Errorf("look up the ACLs of topics %s: %w", listTopics(chunk), err)
		}
		for _, name := range chunk {
			a := rights[name]
			isDenied := a.exists && a.Denies(op)
			if a.Hidden || isDenied {
				refusals[name] = topicError(verb, name, kerr.TopicAuthorizationFailed, "")
			}
		}
	}
	return refusals, nil
}
