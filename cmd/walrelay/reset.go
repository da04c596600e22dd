package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/rs/zerolog"
	"github.com/spf13/cobra"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/command/check"
	"github.com/walrelay/walrelay/internal/command/reset"
	"github.com/walrelay/walrelay/internal/command/wiring"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/relay"
)

// newResetCommand returns the reset command, which restores the state before the first start.
func newResetCommand(a *app) *cobra.Command {
	var yes, resend bool
	cmd := &cobra.Command{
		Use:   "reset [-c FILE] [--yes]",
		Short: "Remove all state of the connector, so that it starts from scratch",
		Long: "Removes the connector's slot, anchor slot, managed publications and checkpoint\n" +
			"topics, also those of replays. It lists them and asks first. Data topics stay. The\n" +
			"next start reads the tables again, unless their snapshots are off. The command is\n" +
			"refused while an instance is running, and for objects of another connector.\n\n" +
			"It first checks its rights, and says what the next start will need. Publications that\n" +
			"the role could not create again are kept.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.remove(cmd.Context(), yes, reset.Options{Everything: true, ResendEvents: resend},
				"The position is discarded: changes committed before the next start are not streamed, and that "+
					"start reads the tables again, unless their snapshots are off.")
		},
	}
	a.addConfigFlag(cmd.Flags())
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	cmd.Flags().BoolVar(&resend, "resend-events", false, "after a lost slot, accept that events are sent again")
	return cmd
}

// outboxWarning says what the start after a reset does with the rows that an outbox table has by then.
func outboxWarning(table string, isRead, onlyPending bool) string {
	if onlyPending {
		return fmt.Sprintf("The next start sends the pending rows of outbox table %s, so leave its entry as it is. "+
			"An event that was delivered, but whose row was not marked or deleted yet, is sent twice.\n", table)
	}
	if isRead {
		return fmt.Sprintf("Warning: the next start sends the rows of outbox table %s as on a first start. "+
			"Delivered events whose rows were not marked or deleted are sent twice. "+
			"outbox[].snapshot: none would skip all existing rows, including the undelivered ones.\n", table)
	}
	return fmt.Sprintf("Warning: the next start skips all rows of outbox table %s, because of snapshot.mode: never "+
		"or outbox[].snapshot: none. Events that have not been delivered yet are not sent. To keep them, do not reset; "+
		"after a lost slot, walrelay status -c FILE prints the steps.\n", table)
}

// remove implements slot drop, or reset if scope.Everything is true.
func (a *app) remove(ctx context.Context, yes bool, scope reset.Options, consequence string) error {
	c, err := a.loadConfig()
	if err != nil {
		return err
	}
	o, err := wiring.Relay(c, zerolog.Nop(), nil)
	if err != nil {
		return err
	}
	var start check.Start
	if c.Source.Mode != config.ModePolling {
		start = &relay.DryRun{Options: o}
	}
	found, err := reset.Run(ctx, reset.Options{
		Spec: o.Spec, Start: start, KafkaUser: c.Kafka.SASL.Username,
		Everything: scope.Everything, ResendEvents: scope.ResendEvents,
		Confirm: func(f reset.Found) error {
			text := fmt.Sprintf("These belong to connector %s and will be removed:\n  %s\n%s\n", c.Name,
				strings.Join(f.Names(), "\n  "), consequence)
			if s := f.Source; s != (checkpoint.Source{}) {
				text += fmt.Sprintf("Warning: the checkpoint belongs to database %q in cluster %s, but source.dsn "+
					"points to another one. A connector that still uses that database loses its position.\n",
					s.Database, s.SystemID)
			}
			for _, table := range o.Publications.Outbox {
				if f.Topic != "" {
					text += outboxWarning(table, o.Snapshot.ReadsOutbox(table), o.SendsOnlyPending(table))
				}
			}
			if start != nil {
				text += c.Redactor().Replace(nextStart(f))
			}
			if text = a.local.Complete(text); yes {
				_, err := fmt.Fprint(a.stderr, text)
				return err
			}
			return a.confirm(ctx, text+"Remove them?")
		},
	})
	if err != nil {
		return err
	}
	for _, name := range found.Left {
		_, _ = fmt.Fprintf(a.stderr, "kept publication %s: it is not marked as managed by connector %s\n", name, c.Name)
	}
	for name, user := range found.Shared {
		_, _ = fmt.Fprintf(a.stderr, "kept publication %s: connector %s streams from it\n", name, user)
	}
	for _, name := range found.Kept {
		if !scope.Everything { // a statement here would look like one of the steps to continue, which it would break
			_, _ = fmt.Fprintf(a.stderr, "kept publication %s for the next start\n", name)
			continue
		}
		_, _ = fmt.Fprintf(a.stderr, "kept publication %s for the next start; only to remove the connector for good:\n"+
			"  DROP PUBLICATION %s;\n", name, quoting.SQLName(name))
	}
	if scope.Everything && len(found.Kept) > 0 {
		_, _ = fmt.Fprintln(a.stderr, "the guard's event triggers stay too, if you have them; to remove them, see "+
			problem.SourceURL+"docs/how-to/migrations.md#do-without-the-guard")
	}
	if found.IsZero() {
		_, err = fmt.Fprintf(a.stdout, "nothing to remove for connector %s\n", c.Name)
		return err
	}
	_, err = fmt.Fprintf(a.stdout, "removed %s\n", strings.Join(found.Names(), ", "))
	return err
}

// nextStart says what the connector needs to run again.
func nextStart(f reset.Found) (text string) {
	if len(f.Kept) > 0 {
		text = "These publications are kept, because this role could not create them again: " +
			strings.Join(f.Kept, ", ") + ".\n"
	}
	if f.KeepsCheckpoint {
		return text + "If the connector has a checkpoint, its next start is refused.\n" +
			"To continue with that checkpoint, and send what is missing: " + advise.RecoverCommand + "\n" +
			"Or discard the checkpoint, and start from scratch: walrelay reset -c FILE\n"
	}
	if len(f.Obstacles) == 0 {
		return text + "The next start needs no preparation: walrelay run -c FILE\n"
	}
	text += "Warning: the next start needs these fixes first. After the reset, walrelay check -c FILE --fix prints " +
		"the scripts for an administrator.\n"
	for _, err := range f.Obstacles {
		text += formatError(err, advise.Local{}, "- ", 0)
	}
	return text
}
