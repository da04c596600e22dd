package registry

import (
	"context"
	"errors"
	"time"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/router/schema"
)

// Wait repeats try while the registry is unavailable, and passes some of the errors to notify. It is for commands
// that, unlike the connector, do not restart by themselves.
func Wait(ctx context.Context, notify func(error), try func() error) error {
	var outage connect.Outage
	backoff := connect.SessionBackoff()
	for {
		err := try()
		if !errors.Is(err, schema.ErrUnavailable) {
			return err
		}
		if outage.Fail(time.Now(), err.Error()) {
			notify(err)
		}
		if err := backoff.Wait(ctx); err != nil {
			return err
		}
	}
}
