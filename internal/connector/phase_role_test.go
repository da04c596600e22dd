package connector

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestRefusedCredentialsAreUnhealthyAfterAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c CredentialsHealth
		c.Refused(true)
		time.Sleep(RefusedAfter - time.Second) // of the bubble's clock
		c.Refused(true)
		if err := c.Healthy(); err != nil {
			t.Errorf("too early: %v", err)
		}
		time.Sleep(time.Second)
		if c.Healthy() == nil {
			t.Error("healthy after two minutes")
		}
		c.Refused(false)
		if err := c.Healthy(); err != nil {
			t.Errorf("accepted again: %v", err)
		}
	})
}
