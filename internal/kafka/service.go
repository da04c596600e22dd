package kafka

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/walrelay/walrelay/checkpoint"
)

// otherService is the remedy for a service that lacks transactions or compaction.
const otherService = "use a cluster with transactions and compaction (Confluent Freight, StreamNative Ursa and " +
	"Event Hubs below Premium lack them); source.mode: polling needs neither, and delivers outbox tables at least once"

var eventHubs = regexp.MustCompile(`(?i)\.servicebus\.(windows\.net|usgovcloudapi\.net|chinacloudapi\.cn)\.?(:\d+)?$`)

// requestTimeoutAt returns how long the brokers at these addresses get for a request. Microsoft supports only timeouts
// above 20 s.
func requestTimeoutAt(brokers []string) time.Duration {
	if slices.ContainsFunc(brokers, eventHubs.MatchString) {
		return 30 * time.Second
	}
	return requestTimeout
}

// VerifyCompression refuses a codec that the service at these addresses is known to reject. It sends no request.
func VerifyCompression(brokers []string, codec kgo.CompressionCodec) error {
	if codec == kgo.GzipCompression() || codec == kgo.NoCompression() ||
		!slices.ContainsFunc(brokers, eventHubs.MatchString) {
		return nil
	}
	return &checkpoint.Refusal{
		What:   "kafka.brokers is Azure Event Hubs, which does not support lz4, snappy or zstd",
		Risk:   "records would be rejected",
		Remedy: "set kafka.compression: gzip",
	}
}

// VerifyTransactions refuses a service that does not offer the requests for transactions and their checkpoint.
func VerifyTransactions(ctx context.Context, cl *kgo.Client) error {
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "walrelay", "1"
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return fmt.Errorf("read the broker's API versions: %w", err)
	}
	offered := kversion.FromApiVersionsResponse(resp)
	for _, key := range []kmsg.Key{kmsg.InitProducerID, kmsg.EndTxn} {
		if resp.ErrorCode == 0 && !offered.HasKey(key.Int16()) { // after an error the list is incomplete
			return refuseTransactions(fmt.Errorf("the broker does not offer %s", key.Name()))
		}
	}
	if resp.ErrorCode == 0 && !offered.HasKey(kmsg.DescribeConfigs.Int16()) {
		return &checkpoint.Refusal{
			What:   "this Kafka service does not offer DescribeConfigs, so the settings of topics cannot be read",
			Risk:   "if the checkpoint topic is not compacted, retention deletes the position",
			Remedy: "use a service or tier that offers it",
		}
	}
	return nil
}

// RefuseUnsupported returns a refusal if the error of a transactional request means that the service has no
// transactions. Otherwise it returns nil.
func RefuseUnsupported(err error) error {
	if errors.Is(err, kerr.UnsupportedVersion) || errors.Is(err, kerr.UnsupportedForMessageFormat) {
		return refuseTransactions(err)
	}
	return nil
}

func refuseTransactions(cause error) error {
	return &checkpoint.Refusal{
		What: "this Kafka service does not support transactions", Err: cause,
		Risk: "records cannot be delivered exactly once", Remedy: otherService,
	}
}
