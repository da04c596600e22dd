package cdctest

import (
	"fmt"
	"io"
	"net"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

func TestOnlyAnOutageLetsAReadBeRepeated(t *testing.T) {
	refused := &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	for err, want := range map[error]bool{
		refused: true, io.EOF: true, kerr.LeaderNotAvailable: true,
		&kadm.ShardErrors{Errs: []kadm.ShardError{{Err: refused}}}: true,
		ErrReadsDisagree: false, kerr.TopicAuthorizationFailed: false,
	} {
		if got := IsOutage(fmt.Errorf("read: %w", err)); got != want {
			t.Errorf("%v: %t, want %t", err, got, want)
		}
	}
}
