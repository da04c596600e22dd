package cdctest

import (
	"errors"
	"net"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// ErrReadsDisagree means that a read_committed consumer got other records than the log has committed. A consumer would
// have acted on them, so a later read that agrees excuses nothing.
var ErrReadsDisagree = errors.New("the committed and the uncommitted read disagree")

// IsOutage reports whether a read has failed because a broker or a leader could not be reached. Only such a read may be
// repeated.
func IsOutage(err error) bool {
	return kgo.IsRetryableBrokerErr(err) || kerr.IsRetriable(err) || errors.As(err, new(net.Error)) ||
		errors.As(err, new(*kgo.ErrFirstReadEOF))
}
