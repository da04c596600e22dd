package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/rs/zerolog"
	"github.com/spf13/cobra"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/command/wiring"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/recovery"
	"github.com/walrelay/walrelay/internal/relay"
)

type recoverFlags struct {
	yes, acceptSource, acceptKafka, dryRun bool
	output                                 choice
}

// newRecoverCommand returns the recover command, which prepares connectors whose slots or topics are lost.
func newRecoverCommand(a *app) *cobra.Command {
	var f recoverFlags
	cmd := &cobra.Command{
		Use:   "recover [-c FILE...] [--yes] [--accept-source] [--accept-kafka] [--dry-run]",
		Short: "Continue after a slot is lost, or on another Kafka cluster",
		Long: "Says what happened, what it will do and what cannot be repaired, and asks. It then\n" +
			"restores or replaces the slot. The next start sends the missing events before newer\n" +
			"ones, and the rows and deletes by which the tables differ from their topics.\n\n" +
			"With --accept-kafka, it continues on a mirror, on an empty cluster, or after a topic was\n" +
			"deleted. It sends the events that the retained WAL has and the topics lack. A lost topic\n" +
			"first gets the older rows of its outbox that its retention would still hold.\n\n" +
			"The application can keep writing, and instances that only restart need not be stopped.\n" +
			"If nothing is lost, the command does nothing. If it is interrupted, repeat it.",
		Example: "  walrelay recover -c shop-events.yaml shop.yaml",
		Args:    moreFiles,
		RunE: func(cmd *cobra.Command, args []string) error {
			set := a.loadFiles(args, f.output)
			set.eventsFirst()
			recoverFiles(cmd.Context(), set, f)
			return set.finish(cmd)
		},
	}
	flags := cmd.Flags()
	a.addConfigFlag(flags)
	flags.BoolVar(&f.yes, "yes", false, "do not ask for confirmation")
	flags.BoolVar(&f.acceptSource, "accept-source", false, "accept another cluster, or a server that lacks delivered commits")
	flags.BoolVar(&f.acceptKafka, "accept-kafka", false, "accept other topics than the checkpoint knows, or no checkpoint")
	flags.BoolVar(&f.dryRun, "dry-run", false, "only say what would be done")
	addOutputFlag(flags, &f.output)
	return cmd
}

// recoverFiles asks once for all files. If it need not ask, it finishes each file before the next, so that events do
// not wait for the tables' checks.
func recoverFiles(ctx context.Context, set *fileSet, f recoverFlags) {
	plans := map[*fileRun]*recovery.Plan{}
	if asks := !f.yes && !f.dryRun; asks {
		needed := false
		set.each(ctx, func(r *fileRun) (err error) {
			if plans[r], err = prepareRecovery(ctx, r, f); err == nil && plans[r].Way != recovery.Nothing {
				needed = true
			}
			return err
		})
		if needed {
			answer := set.app.confirm(ctx, "Recover?")
			set.each(ctx, func(*fileRun) error { return answer })
		}
	}
	set.report(ctx, func(r *fileRun) (err error) {
		plan := plans[r]
		if plan == nil {
			if plan, err = prepareRecovery(ctx, r, f); err != nil {
				return err
			}
		}
		delete(plans, r)
		defer plan.Close(ctx)
		return applyRecovery(ctx, r, plan, f)
	})
	for _, plan := range plans {
		if plan != nil {
			plan.Close(ctx)
		}
	}
}

// prepareRecovery also shows a plan that is about to be applied.
func prepareRecovery(ctx context.Context, r *fileRun, f recoverFlags) (*recovery.Plan, error) {
	if r.config.Source.Mode == config.ModePolling {
		return nil, connector.Usagef("source.mode is polling, which has no slot and needs no recovery")
	}
	_, log, err := r.loggedSpec(r.config)
	if err != nil {
		return nil, err
	}
	start, err := wiring.Relay(r.config, log.Level(zerolog.ErrorLevel), nil) // the next start logs its findings
	if err != nil {
		return nil, err
	}
	start.AppName += "_recover"
	o := wiring.Recovery(r.config, start.Spec, log)
	o.ConfirmLoss = r.asker(ctx, f.yes, acceptLoss)
	options := recovery.RecoverOptions{
		Options: o, Starter: relay.Starter{Options: start}, AcceptSource: f.acceptSource, DryRun: f.dryRun,
	}
	if f.acceptKafka {
		inPlace, err := r.replayOptions(r.config, replayFlags{inPlace: true})
		if err != nil {
			return nil, err
		}
		options.Beside = &recovery.Beside{
			Producer: inPlace.Producer, Store: inPlace.Own, ReplayID: inPlace.ID, CheckRights: inPlace.CheckOwnRights,
			ReadRows: inPlace.ReadRows,
		}
	}
	plan, err := recovery.Prepare(ctx, options)
	if err == nil && plan.Way != recovery.Nothing && !f.dryRun {
		_, err = fmt.Fprint(r.stderr, r.local.Complete(plan.Report.String()))
	}
	return plan, err
}

func applyRecovery(ctx context.Context, r *fileRun, plan *recovery.Plan, f recoverFlags) error {
	text, shown := plan.String(), plan.Losses
	switch {
	case plan.Way == recovery.Nothing:
	case f.dryRun:
		text += "Nothing was changed. A dry run does not check whether the connector runs on another server.\n"
	default:
		if err := plan.Apply(ctx); err != nil {
			return fmt.Errorf("the recovery is not finished, and can be repeated: %w", err)
		}
		text = recoveredText(plan.Report)
	}
	for _, loss := range plan.Losses {
		if !slices.Contains(shown, loss) { // among the rows that were written since the question
			text += "warning: " + quoting.Terminal(loss) + "\n"
		}
	}
	r.warned = len(plan.Losses) > 0
	return r.printResult(f.output, plan.Report, text)
}

func recoveredText(r recovery.Report) string {
	const complete = "its topics have the events of the retained WAL"
	switch {
	case r.Running:
		return fmt.Sprintf("Connector %s keeps running, and %s.\n", r.Connector, complete)
	case r.Way == recovery.AcceptKafka:
		return fmt.Sprintf("Connector %s continues at %s, and %s. Start it.\n", r.Connector, r.To, complete)
	}
	return fmt.Sprintf("Connector %s continues at %s. Start it. It sends what is missing, and walrelay status warns "+
		"until the gap is closed.\n", r.Connector, r.To)
}
