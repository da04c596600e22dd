package relay

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/router/outbox"
)

// refuseNothingCaptured returns a refusal if the file selects only tables, and all of them are set aside. The position
// of such a connector advances, so it would look caught up.
func (r *Relay) refuseNothingCaptured() *checkpoint.Refusal {
	isMessages := func(o outbox.Options) bool { return o.Prefix != "" }
	if len(r.o.MessagePrefixes) > 0 || slices.ContainsFunc(r.o.Router.Outbox, isMessages) {
		return nil
	}
	var aside []string
	for _, a := range r.tables.SetAside.List() {
		aside = append(aside, a.Table)
	}
	if len(aside) == 0 || len(r.tables.Captured()) > 0 {
		return nil
	}
	return advise.With(&checkpoint.Refusal{
		What: "no table is captured, because every selected table is set aside: " + wording.List(aside, 8),
		Risk: "no change reaches Kafka",
	}, "print the causes and their fixes: "+problem.Run("walrelay check -c FILE --fix"))
}
