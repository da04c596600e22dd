package kafka

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/checkpoint"
)

func TestAWriteEndsWithItsContextAlthoughTheBrokerDoesNotAnswer(t *testing.T) {
	for name, write := range map[string]func(context.Context, *Store) error{
		"request": func(ctx context.Context, s *Store) error {
			_, err := s.Request(ctx, request("a"))
			return err
		},
		"skips":    func(ctx context.Context, s *Store) error { return s.WriteSkips(ctx, []byte("[]")) },
		"mappings": func(ctx context.Context, s *Store) error { return s.WriteMappings(ctx, &checkpoint.Bindings{}) },
	} {
		t.Run(name, func(t *testing.T) {
			broker, err := kfake.NewCluster(kfake.NumBrokers(1))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(broker.Close)
			s := cluster{brokers: broker.ListenAddrs()}.store(t)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			broker.ControlKey(kmsg.Produce.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
				broker.KeepControl()
				cancel()
				return nil, nil, true
			})
			done := make(chan error, 1)
			go func() { done <- write(ctx, s) }()
			select {
			case err := <-done:
				if !errors.Is(err, context.Canceled) {
					t.Errorf("got %v, want the context's error", err)
				}
			case <-time.After(30 * time.Second):
				t.Error("the write still waits")
			}
		})
	}
}
