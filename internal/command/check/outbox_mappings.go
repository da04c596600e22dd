package check

import (
	"context"

	"github.com/walrelay/walrelay/internal/kafka"
)

// checkMappingStore is checkCheckpoint for a connector that polls. It runs without that topic too, so a cluster that
// cannot have the topic gets only a warning.
func (k *cluster) checkMappingStore(ctx context.Context) *kafka.Store {
	first := len(k.found)
	store := k.checkCheckpoint(ctx)
	for i := range k.found[first:] {
		if f := &k.found[first+i]; f.Status == Problem && f.Fix == "" {
			const preface = "the outbox mappings cannot be stored: "
			f.Status, f.Message, f.what = Warning, preface+f.Message, preface+f.statement()
		}
	}
	return store
}
