package connect

import (
	"cmp"
	"context"
)

// SideBySide runs two steps at the same time, and waits for both. The result is as if they had run in order: if first
// fails, second is cancelled, and its error is dropped.
func SideBySide(ctx context.Context, first, second func(context.Context) error) error {
	secondCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- second(secondCtx) }()
	err := first(ctx)
	if err != nil {
		cancel()
	}
	return cmp.Or(err, <-ended)
}
