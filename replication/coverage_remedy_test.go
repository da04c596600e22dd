package replication

import (
	"errors"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
)

func TestTheStatementForAMissingPublicationIsAStepOfItsOwn(t *testing.T) {
	const create = "CREATE PUBLICATION p FOR TABLE t"
	refusal, _ := errors.AsType[*checkpoint.Refusal](refuseNoPublication("p", create))
	if steps := advise.Steps(refusal); steps[0] != problem.Run(create) {
		t.Errorf("the steps are %q", steps)
	}
}
