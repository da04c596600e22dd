package connect_test

import (
	"context"
	"errors"
	"testing"

	"github.com/walrelay/walrelay/internal/base/connect"
)

func TestAFailedFirstStepCancelsTheSecond(t *testing.T) {
	failure, began, ended := errors.New("first"), make(chan struct{}), false
	err := connect.SideBySide(t.Context(), func(context.Context) error {
		<-began
		return failure
	}, func(ctx context.Context) error {
		close(began)
		<-ctx.Done()
		ended = true
		return ctx.Err()
	})
	if !errors.Is(err, failure) || !ended {
		t.Errorf("got %v; the second step has ended: %t", err, ended)
	}
}

func TestAFailedSecondStepLetsTheFirstFinish(t *testing.T) {
	failure, failed := errors.New("second"), make(chan struct{})
	err := connect.SideBySide(t.Context(), func(ctx context.Context) error {
		<-failed
		return ctx.Err()
	}, func(context.Context) error {
		close(failed)
		return failure
	})
	if !errors.Is(err, failure) {
		t.Errorf("got %v, want the error of the second step", err)
	}
}
