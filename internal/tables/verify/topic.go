package verify

import (
	"context"
	"fmt"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
)

// listOffsets returns the start and end offsets of a topic, including open transactions. It returns a
// *checkpoint.Refusal if the topic does not exist.
func (v *run) listOffsets(ctx context.Context, topic string) (start, end fold.Offsets, err error) {
	starts, ends, err := v.Topics.List(ctx, topic)
	if err == nil && len(ends[topic]) == 0 {
		err = &checkpoint.Refusal{
			What: fmt.Sprintf("topic %s does not exist", topic),
			Risk: "there is nothing to compare with",
			Remedy: "start walrelay run, which creates the topic with the table's first record; or correct " +
				"topics.table and topics.prefix",
		}
	}
	return starts[topic], ends[topic], err
}
