package request

import (
	"context"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/tablestate/gapstate"
)

// DismissLosses asks the connector to end the warnings that a recovery has left, and that belong to no table. It
// returns them.
func DismissLosses(ctx context.Context, spec connector.Spec) ([]string, error) {
	k, err := spec.OpenKafka(ctx)
	if err != nil {
		return nil, err
	}
	defer k.Close()
	cp, err := (&target{Spec: spec}).peek(ctx, k)
	if err != nil {
		return nil, err
	}
	state, err := gapstate.Of(cp)
	if err != nil || len(state.Losses) == 0 {
		return nil, err
	}
	_, err = write(ctx, k.Store, checkpoint.NewControl(gapstate.Dismiss, nil, time.Now()))
	return state.Losses, err
}
