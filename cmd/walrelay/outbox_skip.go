package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rs/zerolog"
	"github.com/spf13/cobra"

	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/command/request"
	"github.com/walrelay/walrelay/internal/command/wiring"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/relay/polling"
)

type skipFlags struct {
	event, addr    string
	all, send, yes bool
}

func newOutboxSkipCommand(a *app) *cobra.Command {
	var f skipFlags
	cmd := &cobra.Command{
		Use:   "skip [-c FILE] [--event TOKEN] [--all] [--send] [--yes]",
		Short: "Make the waiting event a dead letter, or leave out copied rows",
		Long: "With dead-letter.events: wait, an event that cannot be delivered holds back what\n" +
			"follows it. This command asks the connector for that event, names it, and makes\n" +
			"it a dead letter. Consumers then get the later events without it. With --event,\n" +
			"the connector need not be reachable.\n\n" +
			"Rows that may be copies of sent events wait too. The command leaves those out,\n" +
			"without dead letters, or sends them with --send.",
		Example: "  walrelay outbox skip -c walrelay.yaml\n" +
			"  walrelay outbox skip -c walrelay.yaml --all --yes",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.skipEvent(cmd.Context(), f) },
	}
	a.addConfigFlag(cmd.Flags())
	flags := cmd.Flags()
	flags.StringVar(&f.event, "event", "", "the event's `TOKEN`, from the status or the log")
	flags.BoolVar(&f.all, "all", false, "also skip the events written so far that have the same outbox, reason and topic")
	flags.BoolVar(&f.send, "send", false, "the rows that wait are no copies: send them as new events")
	flags.StringVar(&f.addr, "addr", "", "`URL` of the connector (default: admin.listen)")
	flags.BoolVar(&f.yes, "yes", false, "do not ask for confirmation")
	return cmd
}

func (a *app) skipEvent(ctx context.Context, f skipFlags) error {
	if f.event != "" && !undelivered.IsSkipToken(f.event) {
		return &exitError{exitUsage, fmt.Errorf("--event %q is no token: copy it from the command that the status "+
			"or the log shows, or leave the flag out", f.event)}
	}
	c, err := a.loadConfig()
	if err != nil {
		return err
	}
	if c.Source.Mode == config.ModePolling && c.DeadLetter.Events != config.EventsWait {
		return &exitError{exitUsage, errors.New("no event waits with this file: that needs dead-letter.events: wait")}
	}
	event, err := findWaitingEvent(ctx, c, f)
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintln(a.stdout, quoting.Terminal(event.Text)); err != nil {
		return err
	}
	question, err := skipQuestion(event.Reason, f)
	if err != nil {
		return err
	}
	if !f.yes {
		if err := a.confirm(ctx, question); err != nil {
			return err
		}
	}
	result, err := applySkip(ctx, c, undelivered.Skip{Token: event.Token, All: f.all, Send: f.send})
	if err == nil {
		_, err = fmt.Fprintln(a.stdout, result)
	}
	return err
}

// skipQuestion says what the command will do to an event with this reason, which is empty if it is unknown.
func skipQuestion(reason string, f skipFlags) (string, error) {
	switch copies := undelivered.IsCopy(reason); {
	case f.send && !copies && reason != "":
		return "", &exitError{exitUsage, errors.New("--send is for rows that may be copies, and this event cannot be " +
			"delivered: remove its cause, or leave the flag out")}
	case f.send:
		return "Send " + undelivered.CopiedRows(reason, f.all) + " as new events?", nil
	case copies:
		return "Leave out " + undelivered.CopiedRows(reason, f.all) + "?", nil
	case f.all:
		return "Skip this event, and all written so far with the same outbox, reason and topic?", nil
	case reason == "":
		return "Skip this event?", nil
	}
	return "Make this event a dead letter?", nil
}

// findWaitingEvent asks the connector. If that has no answer, the token of --event is enough.
func findWaitingEvent(ctx context.Context, c config.Config, f skipFlags) (*undelivered.WaitingEvent, error) {
	var s statusOutput
	addr, err := adminURL(f.addr, c.Admin.Listen)
	if err == nil {
		s, _, err = getStatus(ctx, addr, c.Admin.Token.Reveal(), c.Name)
	}
	switch e := s.WaitingEvent; {
	case err != nil && f.event == "":
		return nil, fmt.Errorf("find the waiting event: %w; use --addr, or --event with the token from the log", err)
	case err != nil:
		return &undelivered.WaitingEvent{Token: f.event, Text: fmt.Sprintf("event %s; its details are unknown: %v", f.event, err)}, nil
	case e == nil:
		return nil, fmt.Errorf("no event waits at %s (phase %s), so nothing was done", addr, s.Phase)
	case f.event != "" && f.event != e.Token:
		return nil, fmt.Errorf("nothing was done, because another event waits now, with the token %s: %s", e.Token, e.Text)
	}
	return s.WaitingEvent, nil
}

// applySkip returns the result for the operator.
func applySkip(ctx context.Context, c config.Config, skip undelivered.Skip) (string, error) {
	o, err := wiring.Relay(c, zerolog.Nop(), nil)
	if err != nil {
		return "", err
	}
	if c.Source.Mode != config.ModePolling {
		ctx, cancel := context.WithTimeout(ctx, time.Minute) // Kafka's client would retry forever
		defer cancel()
		return "stored: the connector continues at its next attempt, usually within 10 s",
			request.SkipEvent(ctx, o.Spec, skip)
	}
	n, err := polling.New(wiring.Polling(c, o, zerolog.Nop())).Skip(ctx, skip)
	if err == nil && n == 0 {
		err = advise.Wrap(errors.New("nothing was skipped: the event was delivered, or another one waits before it"),
			"see "+problem.Run("walrelay status -c FILE"))
	}
	return fmt.Sprintf("skipped; dead letters written: %d", n), err
}
