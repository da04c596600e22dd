package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/walrelay/walrelay/internal/base/connect"
)

// newControlClient returns the client for coordinator and leaders. It outlives the producing client, and its requests
// do not queue behind an EndTxn.
func (c *Topics) newControlClient(o ClientOptions) (*kgo.Client, error) {
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(kmsg.AddPartitionsToTxn.Int16(), 3) // later ones are for brokers
	versions.SetMaxKeyVersion(kmsg.EndTxn.Int16(), 4)             // later ones change the epoch
	opts := append(o.Opts(), kgo.MaxVersions(versions), kgo.DisableClientMetrics(), kgo.WithHooks(c.brokers))
	if c.seeds != nil {
		opts = append(opts, kgo.SeedBrokers(c.seeds...))
	}
	client, err := kgo.NewClient(opts...)
	if err != nil {
		return nil, fmt.Errorf("create Kafka producer: %w", err)
	}
	return client, nil
}

// producerEpoch is a producer id with its epoch.
type producerEpoch struct {
	id    int64
	epoch int16
}

// succeeds reports whether e is the very next epoch, so that nobody has used one in between.
func (e producerEpoch) succeeds(before producerEpoch) bool {
	if e.id != before.id {
		return e.epoch == 0
	}
	return e.epoch == before.epoch+1
}

// txnState is what the coordinator knows about a transactional id. state is empty if it does not know the id.
type txnState struct {
	producerEpoch
	state   string
	purpose purpose
}

func (s txnState) markersPending() bool { return strings.HasPrefix(s.state, "Prepare") }

// errNotOffered means that the brokers lack DescribeTransactions or DescribeProducers (KIP-664).
var errNotOffered = errors.New("the brokers do not offer this request")

// coordinator sends requests to the coordinator of one transactional id.
type coordinator struct {
	cl      *kgo.Client
	id      string
	node    int32              // -1: not known
	offered *kversion.Versions // by that node
}

// find looks the coordinator up, unless it is known.
func (c *coordinator) find(ctx context.Context) error {
	if c.node >= 0 {
		return nil
	}
	found := kadm.NewClient(c.cl).FindTxnCoordinators(ctx, c.id)[c.id]
	if found.Err != nil {
		return found.Err
	}
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "walrelay", "1"
	resp, err := req.RequestWith(ctx, c.cl.Broker(int(found.NodeID)))
	if err != nil {
		c.cl.ForceMetadataRefresh() // the broker may have a new address
		return err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return fmt.Errorf("read the broker's API versions: %w", err)
	}
	c.node, c.offered = found.NodeID, kversion.FromApiVersionsResponse(resp)
	return nil
}

// once calls send with the coordinator. The client does not repeat a request that is sent this way.
func (c *coordinator) once(ctx context.Context, send func(*kgo.Broker) error) error {
	if err := c.find(ctx); err != nil {
		return err
	}
	err := send(c.cl.Broker(int(c.node)))
	if transient(err) && !errors.Is(err, kerr.ConcurrentTransactions) {
		c.node = -1
	}
	return err
}

// retry repeats send after transient errors, for as long as the client would.
func (c *coordinator) retry(ctx context.Context, send func(*kgo.Broker) error) error {
	for began := time.Now(); ; {
		err := c.once(ctx, send)
		if !transient(err) || time.Since(began) > retryTimeout {
			return err
		}
		if stopped := pause(ctx, began); stopped != nil {
			return fmt.Errorf("%w; last error: %w", stopped, err)
		}
	}
}

// transient reports whether the error of a request may pass by itself. Those of the network have no common type.
func transient(err error) bool {
	if err == nil || errors.Is(err, errNotOffered) || errors.Is(err, kgo.ErrClientClosed) || IsConfiguration(err) {
		return false
	}
	if code, ok := errors.AsType[*kerr.Error](err); ok {
		return code.Retriable || errors.Is(err, kerr.ConcurrentTransactions)
	}
	return true
}

// pause separates two attempts of a wait. The longer the wait has lasted, the longer is the pause.
func pause(ctx context.Context, began time.Time) error {
	return connect.Sleep(ctx, min(max(minPause, time.Since(began)/4), time.Second))
}

// describe returns the state of the transactional id, once its last transaction has no markers pending. It returns
// errNotOffered if the brokers cannot report that.
func (c *coordinator) describe(ctx context.Context) (s txnState, err error) {
	for began := time.Now(); ; {
		err := c.retry(ctx, func(b *kgo.Broker) (err error) {
			s, err = c.requestState(ctx, b)
			return err
		})
		if err != nil || !s.markersPending() {
			return s, err
		}
		if err := pause(ctx, began); err != nil {
			return s, err
		}
	}
}

// markersPending asks once whether the coordinator is still ending a transaction.
func (c *coordinator) markersPending(ctx context.Context) (pending bool, err error) {
	err = c.once(ctx, func(b *kgo.Broker) error {
		s, err := c.requestState(ctx, b)
		pending = s.markersPending()
		return err
	})
	return pending, err
}

// requestState uses DescribeTransactions, which the WRITE ACL on the transactional id allows.
func (c *coordinator) requestState(ctx context.Context, b *kgo.Broker) (txnState, error) {
	unknown := txnState{producerEpoch: producerEpoch{-1, -1}}
	if !c.offered.HasKey(kmsg.DescribeTransactions.Int16()) {
		return unknown, errNotOffered
	}
	req := kmsg.NewPtrDescribeTransactionsRequest()
	req.TransactionalIDs = []string{c.id}
	resp, err := req.RequestWith(ctx, b)
	if err != nil {
		return unknown, err
	}
	if len(resp.TransactionStates) != 1 {
		return unknown, errNotOffered
	}
	t := resp.TransactionStates[0]
	switch err := kerr.ErrorForCode(t.ErrorCode); {
	case errors.Is(err, kerr.TransactionalIDNotFound):
		return unknown, nil
	case notOffered(err):
		return unknown, errNotOffered
	case err != nil:
		return unknown, err
	}
	return txnState{producerEpoch{t.ProducerID, t.ProducerEpoch}, t.State, purposeOf(t.TimeoutMillis)}, nil
}

// notOffered reports whether a service lists a request, but does not serve it to its users.
func notOffered(err error) bool {
	return errors.Is(err, kerr.UnsupportedVersion) || errors.Is(err, kerr.InvalidRequest) ||
		errors.Is(err, kerr.ClusterAuthorizationFailed)
}

// longestTimeout is the default of transaction.max.timeout.ms.
const longestTimeout = 15 * time.Minute

// newEpoch fences every earlier epoch. It tries once, because the caller must know which state it has replaced.
func (c *coordinator) newEpoch(ctx context.Context, p purpose, timeout time.Duration) (e producerEpoch, err error) {
	request := func(timeout time.Duration) error {
		return c.once(ctx, func(b *kgo.Broker) error {
			req := kmsg.NewPtrInitProducerIDRequest()
			req.TransactionalID, req.TransactionTimeoutMillis = &c.id, p.timeout(timeout)
			resp, err := req.RequestWith(ctx, b)
			if err != nil {
				return err
			}
			e = producerEpoch{resp.ProducerID, resp.ProducerEpoch}
			return kerr.ErrorForCode(resp.ErrorCode)
		})
	}
	// If a transaction of this epoch times out, Kafka aborts committed records.
	if p.repeats() == committed && timeout < longestTimeout {
		if err := request(longestTimeout); !errors.Is(err, kerr.InvalidTransactionTimeout) {
			return e, err
		}
	}
	err = request(timeout)
	return e, err
}

// addPartitions begins a transaction without records. Its marker ends whatever the same producer id has left open in
// these partitions, and nothing else. If topics are denied, it returns them and begins nothing.
func (c *coordinator) addPartitions(
	ctx context.Context, e producerEpoch, partitions []topicPartition,
) (denied []string, err error) {
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	req.TransactionalID, req.ProducerID, req.ProducerEpoch = c.id, e.id, e.epoch
	for topic, list := range byTopic(partitions) {
		req.Topics = append(req.Topics, kmsg.AddPartitionsToTxnRequestTopic{Topic: topic, Partitions: list})
	}
	err = c.retry(ctx, func(b *kgo.Broker) error {
		resp, err := req.RequestWith(ctx, b)
		if err != nil {
			return err
		}
		denied = nil
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				switch failed := kerr.ErrorForCode(p.ErrorCode); {
				case TopicDenied(failed):
					denied = append(denied, t.Topic)
				case !errors.Is(failed, kerr.OperationNotAttempted):
					err = cmp.Or(err, failed)
				}
			}
		}
		return err
	})
	return denied, err
}

// endTransaction ends the transaction of addPartitions. It returns before the markers are written.
func (c *coordinator) endTransaction(ctx context.Context, e producerEpoch, o outcome) error {
	req := kmsg.NewPtrEndTxnRequest()
	req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Commit = c.id, e.id, e.epoch, o == committed
	return c.retry(ctx, func(b *kgo.Broker) error {
		resp, err := req.RequestWith(ctx, b)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.ErrorCode)
	})
}
