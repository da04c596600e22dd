package kafka

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TopicDenied reports whether err comes from a missing ACL on a topic. It does not tell which topic: after such an
// error the client fails all records of the transaction.
func TopicDenied(err error) bool { return errors.Is(err, kerr.TopicAuthorizationFailed) }

// Unwritable returns a refusal for each existing topic that the principal may not write to. A broker that does not
// list the authorized operations refuses none.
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
		req := metadataRequest(chunk...)
		req.IncludeTopicAuthorizedOperations = true
		resp, err := c.cl.Request(ctx, uncachedRequest{req})
		if err != nil {
			return nil, fmt.Errorf("look up the ACLs of topics %s: %w", listTopics(chunk), err)
		}
		for _, t := range resp.(*kmsg.MetadataResponse).Topics {
			// Describe is implied by an answer without an error, so an empty set means that the field is not supported.
			listed := t.ErrorCode == 0 && t.AuthorizedOperations != math.MinInt32 && t.AuthorizedOperations != 0
			denied := t.ErrorCode == kerr.TopicAuthorizationFailed.Code ||
				listed && t.AuthorizedOperations&(1<<op) == 0
			if denied && t.Topic != nil {
				refusals[*t.Topic] = topicError(verb, *t.Topic, kerr.TopicAuthorizationFailed, "")
			}
		}
	}
	return refusals, nil
}
