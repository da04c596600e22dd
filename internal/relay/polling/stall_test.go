package polling

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/kafka"
)

func TestAQuotasPauseDoesNotCountAsWaitingForKafka(t *testing.T) {
	var none, throttled kafka.Trouble
	throttled.OnBrokerThrottle(kgo.BrokerMetadata{}, time.Minute, true)
	began := time.Now()
	for waited, want := range map[time.Duration][2]bool{
		20 * time.Second: {false, false}, 40 * time.Second: {true, false}, 100 * time.Second: {true, true},
	} {
		now := began.Add(waited)
		if got := [2]bool{overdue(began, now, &none), overdue(began, now, &throttled)}; got != want {
			t.Errorf("overdue after %s, without and with a pause of a minute: %v, want %v", waited, got, want)
		}
	}
}
