package check

import (
	"errors"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
)

func TestTheRemedyInAnErrorBecomesTheFix(t *testing.T) {
	var c outboxes
	c.failed(connect.Hint(errors.New("no answer"), "check the port"))
	c.addFailedEvent(&undelivered.WaitError{FailedEvent: extras.FailedEvent{
		Detail: "too large; shorten it, or run: raise it", Why: "too large", Command: "raise it",
		Remedy: "shorten it, or run: " + problem.Run("raise it"),
	}}, true)
	for _, want := range []string{" no answer\n", " fix: check the port\n", " too large\n", "fix: shorten it", "  raise it\n"} {
		if !strings.Contains(c.found.String(), want) {
			t.Errorf("no %q in\n%s", want, c.found)
		}
	}
}
