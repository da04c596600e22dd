package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/command/request"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/relay/polling"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

// dismissFlags are the argument and the flags of the dismiss command.
type dismissFlags struct {
	id     problem.ID
	table  *string // nil for all; "" for the warnings that belong to no table
	yes    bool
	output choice
}

func (f dismissFlags) leavesOut(w tablestate.Stored) bool {
	if f.id != "" && w.ID != f.id {
		return true
	}
	return f.table != nil && w.Table != *f.table && w.Table != glob.Qualify(*f.table)
}

// dismissOutput is the output of dismiss -o json. Pending means that the connector has yet to apply the dismissal.
type dismissOutput struct {
	Warnings  []tablestate.Stored `json:"warnings"`
	Dismissed bool                `json:"dismissed"`
	Pending   bool                `json:"pending,omitempty"`
}

func newDismissCommand(a *app) *cobra.Command {
	var f dismissFlags
	var table string
	cmd := &cobra.Command{
		Use:   "dismiss [-c FILE] [ID [--table T] [--yes]]",
		Short: "List the stored warnings, or end one without a repair",
		Long: "A warning about something that has happened stays in the status until it is\n" +
			"repaired or dismissed. Without an ID, this command lists those warnings.\n\n" +
			"With an ID, it shows the warnings with that id, asks, and ends them. The topics\n" +
			"stay as they are, and other warnings stay too.",
		Example: "  walrelay dismiss -c walrelay.yaml\n" +
			"  walrelay dismiss -c walrelay.yaml partition-rows-differ --table public.orders",
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				f.id = problem.ID(args[0])
			}
			if cmd.Flags().Changed("table") {
				f.table = &table
			}
			return a.dismiss(cmd.Context(), f)
		},
	}
	a.addConfigFlag(cmd.Flags())
	cmd.Flags().StringVar(&table, "table", "",
		"only the warnings of table or outbox `T`, or with '' those of no table (default all)")
	cmd.Flags().BoolVar(&f.yes, "yes", false, "do not ask for confirmation")
	addOutputFlag(cmd.Flags(), &f.output)
	return cmd
}

func (a *app) dismiss(ctx context.Context, f dismissFlags) error {
	if f.yes && f.id == "" {
		return &exitError{exitUsage, errors.New("--yes needs the ID of a warning; leave it out to list the ids")}
	}
	c, err := a.loadConfig()
	if err != nil {
		return err
	}
	d, err := newDeadEvents(c, nil)
	if err != nil {
		return err
	}
	all, letters, err := storedWarnings(ctx, d, f.id)
	if err != nil {
		return err
	}
	out := dismissOutput{Warnings: slices.DeleteFunc(append([]tablestate.Stored{}, all...), f.leavesOut)}
	if f.id == "" && f.output.value == "json" {
		return printJSON(a.stdout, out)
	}
	if f.id == "" {
		_, err := fmt.Fprint(a.stdout, a.local.Complete(warningsText(out.Warnings, true)))
		return err
	}
	if len(out.Warnings) == 0 {
		return noSuchWarning(f)
	}
	if err := a.confirmDismissal(ctx, f, out.Warnings); err != nil {
		return err
	}
	if f.id == undelivered.ID {
		maps.DeleteFunc(letters, func(outbox string, _ undelivered.Entry) bool {
			return f.leavesOut(tablestate.Stored{ID: f.id, Table: outbox})
		})
		d.names = slices.Collect(maps.Keys(letters))
		err = d.dismiss(ctx, letters)
	} else {
		out.Pending, err = dismissStored(ctx, d, f, out.Warnings)
	}
	if err != nil {
		return err
	}
	if out.Pending {
		return a.printResult(f.output, out, "requested; the connector ends these warnings as soon as it streams\n")
	}
	out.Dismissed = true
	return a.printResult(f.output, out, "dismissed\n")
}

// storedWarnings lists the warnings. It reads the dead letters only if they can have the id.
func storedWarnings(
	ctx context.Context, d deadEvents, id problem.ID,
) (list []tablestate.Stored, letters undelivered.Ledger, err error) {
	read := request.StoredWarnings
	if d.polls() {
		read = polling.StoredWarnings
	}
	if list, err = read(ctx, d.options.Spec); err != nil {
		return nil, nil, err
	}
	if id != "" && id != undelivered.ID {
		return list, nil, nil
	}
	if letters, err = d.list(ctx); err != nil {
		return nil, nil, fmt.Errorf("count the undelivered events: %w", err)
	}
	for _, outbox := range slices.Sorted(maps.Keys(letters)) {
		text := fmt.Sprintf("%d events are dead letters. If you dismiss them, consumers never get them, and their rows "+
			"are marked or deleted like delivered ones", letters[outbox].Count)
		list = append(list, tablestate.Stored{ID: undelivered.ID, Table: outbox, Texts: []string{text}})
	}
	return list, letters, nil
}

func noSuchWarning(f dismissFlags) error {
	what := fmt.Sprintf("no stored warning has the id %q", f.id)
	if f.table != nil {
		what += fmt.Sprintf(" and the table %q", *f.table)
	}
	return advise.Wrap(errors.New(what+", so nothing was done"),
		"a warning about the setup ends with its cause, or with accept in the file",
		"list the stored warnings with: "+problem.Run("walrelay dismiss -c FILE"))
}

func (a *app) confirmDismissal(ctx context.Context, f dismissFlags, warnings []tablestate.Stored) error {
	to := a.stdout
	if f.output.value == "json" {
		to = a.stderr
	}
	if _, err := fmt.Fprint(to, a.local.Complete(warningsText(warnings, false))); err != nil || f.yes {
		return err
	}
	return a.confirm(ctx, "End these warnings? Nothing is sent or repaired.")
}

// dismissStored ends warnings of the checkpoint. It fails if the connector has kept some, because they have changed.
func dismissStored(
	ctx context.Context, d deadEvents, f dismissFlags, warnings []tablestate.Stored,
) (pending bool, err error) {
	if d.polls() {
		return false, polling.Dismiss(ctx, d.options.Spec, warnings)
	}
	accepted, err := request.Dismiss(ctx, d.options.Spec, warnings)
	if err != nil || !accepted {
		return true, err
	}
	left, err := request.StoredWarnings(ctx, d.options.Spec)
	if err != nil {
		return false, err
	}
	if left = slices.DeleteFunc(left, f.leavesOut); len(left) > 0 {
		return false, fmt.Errorf("a warning is new, or has changed meanwhile; repeat the command to end it too: %s",
			left[0].Texts[0])
	}
	return false, nil
}

// warningsText lists warnings for people. withCommands adds the command that ends each.
func warningsText(warnings []tablestate.Stored, withCommands bool) string {
	if len(warnings) == 0 {
		return "no warning is stored\n"
	}
	var b strings.Builder
	for _, w := range warnings {
		fmt.Fprintln(&b, quoting.Terminal(strings.TrimSpace(string(w.ID)+" "+w.Table)))
		for _, text := range w.Texts {
			fmt.Fprintf(&b, "  %s\n", quoting.Terminal(text))
		}
		if withCommands {
			fmt.Fprintf(&b, "  to end it: %s\n", quoting.Terminal(advise.Dismiss(w.ID, w.Table)))
		}
	}
	return b.String()
}
