package gapstate

import (
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
)

func TestAnUnfinishedResendingOfFormat114Opens(t *testing.T) {
	const stored = `{"resending":"checkpoint-copied","selected":{"needs-format-1.14":""}}`
	s, err := Of(checkpoint.Checkpoint{Bindings: &checkpoint.Bindings{Recovery: []byte(stored)}})
	if err != nil {
		t.Fatal(err)
	}
	if got, want := string(s.Bind(nil).Recovery), `{"resending":"checkpoint-copied"}`; got != want {
		t.Errorf("it is stored again as %s, want %s", got, want)
	}
}
