package main

import (
	"context"

	"github.com/rs/zerolog"
	"github.com/spf13/cobra"

	"github.com/walrelay/walrelay/internal/command/credentials"
	"github.com/walrelay/walrelay/internal/command/reset"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/replication"
)

// newSlotCommand returns the slot command, which shows or drops the connector's objects in the database.
func newSlotCommand(a *app) *cobra.Command {
	show := &cobra.Command{
		Use: "show [-c FILE]", Short: "Show the slot, the anchor slot and the publications, as JSON", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.slotShow(cmd.Context()) },
	}
	a.addConfigFlag(show.Flags())
	var yes bool
	drop := &cobra.Command{
		Use: "drop [-c FILE] [--yes]", Short: "Drop the slot, the anchor slot and the managed publications",
		Args: cobra.NoArgs,
		Long: "Drops the connector's slot, anchor slot and managed publications. Changes committed\n" +
			"until a new slot is created are not streamed. The command is refused while an\n" +
			"instance is running, and for a slot of another connector, database or plugin.\n\n" +
			"Publications that the role could not create again are kept. So is the checkpoint, and\n" +
			"the next start is refused until you take one of the steps that the command prints.",
		RunE: func(cmd *cobra.Command, _ []string) error { return a.slotDrop(cmd.Context(), yes) },
	}
	a.addConfigFlag(drop.Flags())
	drop.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return newGroup("slot", "Show or drop the slot and the anchor slot", show, drop)
}

// slotOutput is one slot in the output of slot show. A missing slot is null.
type slotOutput struct {
	Name         string `json:"name"`
	Active       bool   `json:"active"`
	RestartLSN   string `json:"restart_lsn"`
	Confirmed    string `json:"confirmed_flush_lsn"`
	Retained     int64  `json:"retained_wal_bytes"`
	WALStatus    string `json:"wal_status"`
	Invalidation string `json:"invalidation,omitempty"`
	Failover     bool   `json:"failover"`
}

type slotsOutput struct {
	Slot         *slotOutput `json:"slot"`
	Anchor       *slotOutput `json:"anchor"`
	Publications []string    `json:"publications"`
}

func (a *app) slotShow(ctx context.Context) error {
	c, err := a.loadConfig()
	if err != nil {
		return err
	}
	spec := connector.Spec{ // Kafka's certificates need not be here
		DSN: c.Source.DSN.Reveal(), AppName: "walrelay_" + c.Name,
		ConnOptions:  credentials.New(c, zerolog.Nop()).Postgres(),
		Publications: replication.PlanOptions{Publication: c.Source.Publication},
	}
	conn, err := spec.Connect(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	retention, err := replication.ReadWALRetention(ctx, conn)
	if err != nil {
		return err
	}
	read := func(name string) (*slotOutput, error) {
		s, found, err := replication.ReadSlot(ctx, conn, name)
		if err != nil || !found {
			return nil, err
		}
		shown := &slotOutput{
			Name: s.Name, Active: s.Active, RestartLSN: s.RestartLSN.String(), Confirmed: s.ConfirmedFlush.String(),
			WALStatus: s.WALStatus, Invalidation: s.Invalidation, Failover: s.Failover,
		}
		if s.RestartLSN > 0 { // a lost slot retains no WAL
			shown.Retained = int64(retention.WALEnd - s.RestartLSN)
		}
		return shown, nil
	}
	out := slotsOutput{Publications: []string{}}
	if out.Slot, err = read(c.Source.Slot); err != nil {
		return err
	}
	if out.Anchor, err = read(replication.AnchorName(c.Source.Slot)); err != nil {
		return err
	}
	for _, name := range spec.ManagedNames() {
		found, err := replication.PublicationExists(ctx, conn, name)
		if err != nil {
			return err
		}
		if found {
			out.Publications = append(out.Publications, name)
		}
	}
	return printJSON(a.stdout, out)
}

func (a *app) slotDrop(ctx context.Context, yes bool) error {
	return a.remove(ctx, yes, reset.Options{},
		"Changes committed from now until a new slot is created are never streamed, and earlier changes can no "+
			"longer be replayed.")
}
