package recovery

import (
	"context"

	"github.com/walrelay/walrelay/internal/connector"
)

// Foresee returns what a recovery would decide now. It changes nothing, and fences nobody. Without a checkpoint, the
// decision is zero.
func Foresee(ctx context.Context, spec connector.Spec) (Decision, error) {
	s := &session{o: Options{Spec: spec}}
	defer s.close(ctx)
	if err := s.open(ctx); err != nil {
		return Decision{}, err
	}
	if err := s.gather(ctx); err != nil {
		return Decision{}, err
	}
	err := s.gatherPublications(ctx)
	return s.decision, err
}
