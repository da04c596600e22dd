package ownership

import (
	"context"
	"fmt"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/replication"
)

// A dump, a base backup and CREATE DATABASE … TEMPLATE all copy a connector's recorded routes, and none copies its slot.
// Only the holder of a slot records routes, so routes without a slot mean that the connector may run on the original.

const separateCopy = "for a copy, such as staging, use other brokers, or give the entry other topics, " +
	`such as topic: "{prefix}.events"`

// copyRefusal is for a rival whose slot is elsewhere, or lost.
func (r rival) copyRefusal() *checkpoint.Refusal {
	var disown []string // harmless in the original, whose connector writes its comments again
	for _, name := range r.publications {
		disown = append(disown, "COMMENT ON PUBLICATION "+replication.SQLName(name)+" IS NULL")
	}
	// The statements are not in Refusal.SQL, because the script of check --fix must not make this decision.
	return advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("this database may be a copy: connector %s %s outbox %s to %s",
			r.connector, r.evidence, r.Outbox, r.Topics),
		Risk: "the consumers of the original would get the copy's events",
	},
		separateCopy,
		"if the database has moved or has lost its slot, keep the name "+r.connector+", and use walrelay recover",
		"for a new shard, or if "+r.connector+" is retired, first delete the outbox rows that it sends or has sent, "+
			"and then run in this database only: "+problem.Run(strings.Join(disown, "; ")))
}

// Retire ends the recorded routes of a connector whose publications outlast its reset. Otherwise its database would look
// like a copy to the next connector.
func Retire(ctx context.Context, conn *replication.Conn, spec connector.Spec) error {
	all, _, err := Neighbours(ctx, conn)
	if err != nil || len(all[spec.Router.Name].routes) == 0 {
		return err
	}
	withoutRoutes := Sender{spec: spec}
	return withoutRoutes.Record(ctx, conn)
}
