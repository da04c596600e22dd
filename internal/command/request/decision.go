package request

import (
	"errors"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tablestate"
	"github.com/walrelay/walrelay/internal/tablestate/policy"
	"github.com/walrelay/walrelay/internal/tablestate/stale"
)

// decides reports whether an action is about a topic that may be stale, rather than about a running read.
func decides(a checkpoint.Action) bool {
	return a == checkpoint.ActionApprove || a == checkpoint.ActionDismiss
}

// predictDecision is predict for such an action.
func predictDecision(r checkpoint.Request, members map[string]checkpoint.Member) (effects []Effect, err error) {
	var refused []error
	refuse := func(what, remedy string) {
		refused = append(refused, &checkpoint.Refusal{What: what, Risk: "the request would have no effect", Remedy: remedy})
	}
	for _, name := range r.Tables {
		marks := tablestate.StaleMarks(name, members[name])
		switch {
		case r.Action == checkpoint.ActionApprove && policy.NeedsApproval(members[name]):
			effect := "the table is read again"
			if stale.Undecided.IsPending(members[name]) {
				effect += " and sent whole"
			}
			readWaits := stale.Undecided.IsPending(members[name]) || stale.ReadWaits.IsPending(members[name])
			if stale.DeletesWait.IsPending(members[name]) && !readWaits {
				effect += ", and the keys without a row are deleted"
			}
			effects = append(effects, Effect{Table: name, Effect: effect})
		case r.Action == checkpoint.ActionApprove:
			refuse("no re-read of "+name+" waits for approval",
				"walrelay status lists those that do; to read the table anyway, leave out --approve")
		case len(marks) == 0:
			refuse("the topic of "+name+" is not marked as stale", "walrelay status lists the warnings")
		default:
			for _, mark := range marks {
				effects = append(effects, Effect{Table: name, Effect: "the topic stays as it is, despite: " + mark.Text})
			}
		}
	}
	return effects, errors.Join(refused...)
}
