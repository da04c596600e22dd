package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/command/wiring"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/recovery"
)

// noCheckpoint explains why polling mode has no checkpoint.
const noCheckpoint = "which stores no position: the marks in the outbox table record what is published"

// newCheckpointCommand returns the checkpoint command, which shows or moves the stored position.
func newCheckpointCommand(a *app) *cobra.Command {
	show := &cobra.Command{
		Use: "show [-c FILE]", Short: "Show the stored checkpoint, as JSON", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.checkpointShow(cmd.Context()) },
	}
	a.addConfigFlag(show.Flags())
	var f setFlags
	set := &cobra.Command{
		Use:   "set [-c FILE] --lsn L [--yes]",
		Short: "Move the connector to another position",
		Long: "Moves the position of a stopped connector. Moving forward skips the changes in\n" +
			"between and reports their number. Moving backward works to any LSN that the anchor\n" +
			"slot still retains, by replacing the slot with a copy of it. A count of -1 in the\n" +
			"result means that the number is unknown.\n\n" +
			"The command is refused while an instance is running. After a lost slot, or on another\n" +
			"server, use walrelay recover.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.checkpointSet(cmd.Context(), f) },
	}
	a.addConfigFlag(set.Flags())
	set.Flags().StringVar(&f.lsn, "lsn", "", "resume after this LSN, `X/Y` or a record's position")
	set.Flags().BoolVar(&f.yes, "yes", false, "do not ask for confirmation")
	return newGroup("checkpoint", "Show or move the stored position", show, set)
}

type setFlags struct {
	lsn string
	yes bool
}

// checkpointOutput is the output of checkpoint show.
type checkpointOutput struct {
	Topic        string                           `json:"topic"`
	LSN          string                           `json:"lsn"`
	CommitLSN    string                           `json:"commit_lsn"`
	CommitTime   *time.Time                       `json:"commit_time"`
	CutCommitLSN string                           `json:"cut_commit_lsn,omitempty"`
	CutChanges   uint64                           `json:"cut_changes,omitempty"`
	SystemID     string                           `json:"system_id"`
	Database     string                           `json:"database"`
	Timeline     int32                            `json:"timeline"`
	Publications map[string]string                `json:"publications"`
	Partitions   map[string]int32                 `json:"partitions"`
	Tables       map[string]checkpoint.TableState `json:"tables"`
}

func (a *app) checkpointShow(ctx context.Context) error {
	c, err := a.loadWALConfig(noCheckpoint)
	if err != nil {
		return err
	}
	spec, _, err := a.loggedSpec(c)
	if err != nil {
		return err
	}
	k, err := spec.OpenKafka(ctx)
	if err != nil {
		return err
	}
	defer k.Close()
	cp, found, err := k.Store.Peek(ctx)
	if err != nil {
		return err
	}
	if !found {
		return fmt.Errorf("there is no checkpoint in topic %s: the connector has not run yet", spec.Checkpoint.Topic)
	}
	out := checkpointOutput{
		Topic: spec.Checkpoint.Topic, LSN: cp.Position.LSN.String(), CommitLSN: cp.Position.CommitLSN.String(),
		SystemID: cp.Source.SystemID, Database: cp.Source.Database, Timeline: cp.Source.Timeline,
		Publications: map[string]string{}, Partitions: cp.Partitions, Tables: map[string]checkpoint.TableState{},
	}
	if t := cp.Position.CommitTime; !t.IsZero() {
		out.CommitTime = &t
	}
	if cut := cp.Position.Cut; !cut.IsZero() {
		out.CutCommitLSN, out.CutChanges = cut.CommitLSN.String(), cut.Changes
	}
	for _, p := range cp.Publications {
		out.Publications[p.Name] = p.Horizon.String()
	}
	for _, t := range cp.Tables {
		out.Tables[t.Table] = t.State
	}
	return printJSON(a.stdout, out)
}

// setOptions builds the options for moving the position. They use the connector's own transactional id and
// checkpoint topic.
func (a *app) setOptions(c config.Config) (recovery.SetOptions, error) {
	spec, log, err := a.loggedSpec(c)
	spec.AppName += "_replay"
	return recovery.SetOptions{Options: wiring.Recovery(c, spec, log)}, err
}

func (a *app) checkpointSet(ctx context.Context, f setFlags) error {
	if f.lsn == "" {
		return &exitError{exitUsage, errors.New("give the new position with --lsn")}
	}
	text, count, partly := strings.Cut(f.lsn, "+")
	lsn, err := parseLSN("--lsn", text)
	if err != nil {
		return err
	}
	changes, err := strconv.ParseUint(count, 10, 64)
	if partly && (err != nil || lsn == 0) {
		return &exitError{exitUsage, fmt.Errorf("--lsn %q is not a commit LSN and a number of changes, "+
			"such as 0/1A2B3C8+500", f.lsn)}
	}
	c, err := a.loadWALConfig(noCheckpoint)
	if err != nil {
		return err
	}
	o, err := a.setOptions(c)
	if err != nil {
		return err
	}
	o.LSN, o.Changes = lsn, changes
	o.Confirm, o.ConfirmLoss = a.asker(ctx, f.yes, "Move the connector?"), a.asker(ctx, f.yes, acceptLoss)
	r, err := recovery.Set(ctx, o)
	if err != nil {
		return err
	}
	if err := printJSON(a.stdout, r); err != nil {
		return err
	}
	_, err = fmt.Fprint(a.stderr, a.local.Complete(afterSet(r)))
	return err
}

// afterSet explains the result of checkpoint set, and names the next commands.
func afterSet(r recovery.SetResult) (text string) {
	if r.Transactions < 0 {
		text = "A count of -1 means unknown: the skipped WAL cannot be read.\n"
	}
	if len(r.Outboxes) > 0 {
		text += "Once the connector runs, " + problem.Sentence(advise.SendEvents(r.Outboxes)) + "\n"
	}
	return text
}

const acceptLoss = "Accept this loss now? It cannot be undone."

// asker returns a function that shows a text, and asks the question unless yes is set.
func (a *app) asker(ctx context.Context, yes bool, question string) func(text string) error {
	return func(text string) error {
		if text = a.local.Complete(text); yes {
			_, err := fmt.Fprintln(a.stderr, text)
			return err
		}
		return a.confirm(ctx, text+"\n"+question)
	}
}
