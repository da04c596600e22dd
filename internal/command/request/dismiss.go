package request

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

// dismissalWait is how long Dismiss waits for the connector. One that streams needs about a second.
const dismissalWait = 5 * time.Second

// StoredWarnings returns the warnings in the connector's checkpoint, apart from those about undelivered events.
func StoredWarnings(ctx context.Context, spec connector.Spec) (list []tablestate.Stored, err error) {
	k, err := spec.OpenKafka(ctx)
	if err != nil {
		return nil, err
	}
	defer k.Close()
	cp, err := (&target{Spec: spec}).peek(ctx, k)
	if err != nil {
		return nil, err
	}
	gaps, err := gapstate.Of(cp)
	if err != nil {
		return nil, err
	}
	if len(gaps.Losses) > 0 {
		list = append(list, tablestate.StoredLosses(gaps.Losses))
	}
	for _, i := range gaps.Incidents {
		list = append(list, tablestate.StoredIncident(i))
	}
	for _, table := range slices.Sorted(maps.Keys(cp.Members)) {
		list = append(list, tablestate.StoredWarnings(table, stale.Warnings(cp.Members[table].Marks))...)
	}
	return list, nil
}

// Dismiss asks the connector to end these warnings. It reports whether the connector has taken the request. If not,
// it does so once it streams. Dismiss does not connect to the database.
func Dismiss(ctx context.Context, spec connector.Spec, warnings []tablestate.Stored) (accepted bool, err error) {
	k, err := spec.OpenKafka(ctx)
	if err != nil {
		return false, err
	}
	defer k.Close()
	r := tablestate.NewDismissal(warnings, time.Now())
	offset, err := write(ctx, k.Store, r)
	for began := time.Now(); err == nil && time.Since(began) < dismissalWait; {
		if accepted, err := isAccepted(ctx, k.Store, r, offset); accepted || err != nil {
			return accepted, err
		}
		err = connect.Sleep(ctx, repairPoll)
	}
	return false, err
}
