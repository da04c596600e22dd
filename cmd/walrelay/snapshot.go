package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/command/request"
	"github.com/walrelay/walrelay/internal/command/wiring"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

// snapshotFlags are the flags of the snapshot command.
type snapshotFlags struct {
	tables  []string
	where   string
	replace bool
	output  choice

	pause, resume, cancel, approve bool
}

// request builds the request that the flags describe.
func (f snapshotFlags) request() (checkpoint.Request, error) {
	var actions []checkpoint.Action
	for action, set := range map[checkpoint.Action]bool{
		checkpoint.ActionPause: f.pause, checkpoint.ActionResume: f.resume, checkpoint.ActionCancel: f.cancel,
		checkpoint.ActionApprove: f.approve,
	} {
		if set {
			actions = append(actions, action)
		}
	}
	switch {
	case len(actions) == 0:
		return request.New(f.tables, f.where, f.replace, time.Now())
	case len(actions) > 1 || f.where != "" || f.replace:
		return checkpoint.Request{}, &connector.UsageError{
			Err: errors.New("use only one of --pause, --resume, --cancel and --approve, and without --where or --replace"),
		}
	}
	return request.NewControl(actions[0], f.tables, time.Now())
}

// newSnapshotCommand returns the snapshot command, which requests a re-read of tables.
func newSnapshotCommand(a *app) *cobra.Command {
	var f snapshotFlags
	cmd := &cobra.Command{
		Use:   "snapshot [-c FILE] [--table T] [--where SQL | --replace | --pause | --resume | --cancel | --approve]",
		Short: "Read tables again while streaming, or pause, resume or cancel a read",
		Long: "Asks the running connector, or the next run, to read these tables again. Their\n" +
			"rows go to their topics as op r, merged into the stream so that no key reverts to\n" +
			"an older state. The request is stored in the checkpoint topic and survives\n" +
			"restarts. The command exits as soon as the request is stored.\n\n" +
			"Rows that the table no longer has stay in the topic, unless --replace sends a\n" +
			"truncate (op t) first. A table without a key is always replaced.\n\n" +
			"--pause, --resume and --cancel act on the unfinished reads of the given tables, or\n" +
			"of all tables. The stream continues. A cancel can leave a topic incomplete; the\n" +
			"command and walrelay status then show the repair.\n\n" +
			"--approve starts an automatic re-read that waits because of snapshot.reread-limit.\n" +
			"It also allows deletes that wait, for example because of snapshot.delete-limit.",
		Example: "  walrelay snapshot -c walrelay.yaml --table public.orders\n" +
			"  walrelay snapshot -c walrelay.yaml --table public.orders --where \"id <= 1000\"\n" +
			"  walrelay snapshot -c walrelay.yaml --table public.orders --table public.items --replace\n" +
			"  walrelay snapshot -c walrelay.yaml --pause",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.snapshot(cmd.Context(), f) },
	}
	a.addConfigFlag(cmd.Flags())
	flags := cmd.Flags()
	flags.StringArrayVar(&f.tables, "table", nil,
		"read table `T` (schema.table, spelled as in the catalog, without SQL quotes); may be repeated")
	flags.StringVar(&f.where, "where", "", "read only the rows that meet this `SQL` condition")
	flags.BoolVar(&f.replace, "replace", false, "send a truncate first, to remove rows that are no longer in the table")
	flags.BoolVar(&f.pause, "pause", false, "stop reading until --resume, also across restarts")
	flags.BoolVar(&f.resume, "resume", false, "continue paused reads")
	flags.BoolVar(&f.cancel, "cancel", false, "end reads without sending their remaining rows")
	flags.BoolVar(&f.approve, "approve", false, "allow the re-read or the deletes that wait for approval")
	addOutputFlag(flags, &f.output)
	return cmd
}

func (a *app) snapshot(ctx context.Context, f snapshotFlags) error {
	r, err := f.request()
	if err != nil {
		return err
	}
	c, err := a.loadWALConfig("which reads only pending outbox rows: to publish rows again, clear their published mark")
	if err != nil {
		return err
	}
	o, _, err := a.loggedSpec(c)
	if err != nil {
		return err
	}
	var offset int64
	var effects []request.Effect
	if r.Action == "" {
		offset, err = request.Send(ctx, o, r)
	} else {
		offset, effects, err = request.Control(ctx, o, r)
	}
	if err != nil {
		return err
	}
	out := newRequestOutput(c, o.Router.Sharing, r, offset)
	out.Action, out.Effects = r.Action, effects
	return a.printResult(f.output, out, out.text())
}

// requestOutput is the output of snapshot -o json.
type requestOutput struct {
	Request string   `json:"request"`
	Tables  []string `json:"tables"`
	Where   *string  `json:"where"`
	Replace bool     `json:"replace"`
	Topic   string   `json:"topic"`
	Offset  int64    `json:"offset"`
	// Status is the URL that shows progress, or null if admin.listen is empty.
	Status *string `json:"status"`
	// Action and Effects are set with every flag but --where and --replace.
	Action  checkpoint.Action `json:"action,omitempty"`
	Effects []request.Effect  `json:"effects,omitempty"`
	// Warning is set if the truncate of Replace is not sent.
	Warning string `json:"warning,omitempty"`
}

func newRequestOutput(c config.Config, shares extras.SharingFunc, r checkpoint.Request, offset int64) requestOutput {
	out := requestOutput{
		Request: r.ID, Tables: r.Tables, Replace: r.Replace, Topic: c.Kafka.CheckpointTopic, Offset: offset,
	}
	truncates := c.Format.Debezium.Truncates
	if r.Replace && c.Format.Types == config.TypesDebezium && truncates == config.TruncatesNone {
		out.Warning = "format.debezium.truncates is none, so rows that no longer exist get deletes after the read, " +
			"if they have a key; see docs/debezium.md#truncates"
	} else if shared := sharedTables(shares, r.Tables); r.Replace && len(shared) > 0 {
		out.Warning = "a truncate in the shared topic of " + strings.Join(shared, ", ") + " could empty other tables, " +
			"so rows that no longer exist get deletes after the read, if they have a key; " +
			"see docs/how-to/tenants-and-shards.md#what-a-shared-topic-changes"
	}
	if out.Warning != "" && tablestate.KeepsRows(wiring.SkippedOps(c.Source.Skip)) {
		out.Warning = "no truncate is sent, and source.skip rules out deletes in its place, so rows that no longer exist " +
			"stay in the topic; see docs/how-to/hide-data.md#skip-operations"
	}
	if r.Where != "" {
		out.Where = &r.Where
	}
	if base, err := adminURL("", c.Admin.Listen); err == nil { // otherwise there is no admin server
		url := base + "/status"
		out.Status = &url
	}
	return out
}

// sharedTables returns those of tables whose topics other tables may write to.
func sharedTables(shares extras.SharingFunc, tables []string) []string {
	return slices.DeleteFunc(slices.Clone(tables), func(name string) bool {
		schema, table, _ := strings.Cut(name, ".")
		return !shares.Of(schema, table).Shared
	})
}

// text formats the output as text.
func (out requestOutput) text() string {
	var b strings.Builder
	switch out.Action {
	case "":
		fmt.Fprintf(&b, "requested a snapshot of %s", quoting.Terminal(strings.Join(out.Tables, ", ")))
	case checkpoint.ActionApprove:
		fmt.Fprintf(&b, "requested to %s; the stream continues", out.Action)
	default:
		fmt.Fprintf(&b, "requested to %s snapshots; the stream continues", out.Action)
	}
	for _, e := range out.Effects {
		fmt.Fprintf(&b, "\n  %s: %s", quoting.Terminal(e.Table), quoting.Terminal(e.Effect))
		if e.Repair != "" {
			fmt.Fprintf(&b, "\n    repair with: %s", e.Repair)
		}
	}
	if out.Where != nil {
		fmt.Fprintf(&b, " where %s", *out.Where)
	}
	if out.Warning != "" {
		b.WriteString("\nwarning: " + quoting.Terminal(out.Warning))
	} else if out.Replace {
		b.WriteString(", each preceded by a truncate")
	}
	fmt.Fprintf(&b,
		"\nrequest %s, at offset %d of %s: a running connector handles it immediately, a stopped one when it starts\n",
		out.Request, out.Offset, out.Topic)
	if out.Status != nil {
		fmt.Fprintf(&b, "progress: %s, and the log of walrelay run\n", *out.Status)
	} else {
		b.WriteString("progress: in the log of walrelay run\n")
	}
	return b.String()
}
