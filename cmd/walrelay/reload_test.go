package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/command/wiring"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/relay/polling"
)

func TestAReloadThatFailsToStartIsUndone(t *testing.T) {
	const secret = "a-new-password"
	running, file := config.Default(), config.Default()
	file.Log.Level, file.Kafka.SASL.Password = "debug", config.NewSecret(secret)
	var out bytes.Buffer
	log, logs, err := newReloadableLogger(running, advise.Local{}, &out)
	if err != nil {
		t.Fatal(err)
	}
	derived, hangups := log.With().Logger(), make(chan os.Signal, 1)
	var ran []string
	r := &reloader{
		log: log, logs: logs, metrics: newReloadMetrics(prometheus.NewRegistry()),
		load:  func() (config.Config, error) { return file, nil },
		check: func(context.Context, config.Config, config.Config) error { return nil },
		build: func(c config.Config, previous *instance) (*instance, error) {
			works := c.Log.Level == "info"
			run := func(ctx context.Context) error {
				ran = append(ran, c.Log.Level)
				derived.Debug().Msg("detail")
				if !works {
					return errors.New("refused " + secret)
				}
				if previous == nil {
					hangups <- syscall.SIGHUP
					<-ctx.Done()
				}
				return nil
			}
			return &instance{run: run, renew: func(context.Context) {}, started: func() bool { return works }}, nil
		},
	}
	first, _ := r.build(running, nil)
	r.use(running, first)
	if err := r.run(t.Context(), hangups); err != nil || !slices.Equal(ran, []string{"info", "debug", "info"}) {
		t.Errorf("ran %v: %v", ran, err)
	}
	text := out.String()
	if strings.Count(text, "detail") != 1 || strings.Contains(text, secret) || !strings.Contains(text, logmsg.ReloadRejected) {
		t.Errorf("want one debug line, the rejection and no secret:\n%s", text)
	}
}

func TestAReloadAppliesTheSnapshotsPriority(t *testing.T) {
	running := config.Default()
	running.Source.DSN = config.NewDSN("postgres://nowhere..invalid/shop")
	running.Kafka.Brokers = []string{"nowhere..invalid:9092"}
	file := running
	log, logs, err := newReloadableLogger(running, advise.Local{}, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	edits, hangups := []string{config.PrioritySnapshot, config.PriorityStream}, make(chan os.Signal, 1)
	var prioritized []bool
	r := &reloader{
		log: log, logs: logs, metrics: newReloadMetrics(prometheus.NewRegistry()),
		load:  func() (config.Config, error) { return file, nil },
		check: func(context.Context, config.Config, config.Config) error { return nil },
		build: func(c config.Config, _ *instance) (*instance, error) {
			spec, err := wiring.Spec(c, log)
			run := func(ctx context.Context) error {
				if prioritized = append(prioritized, spec.Snapshot.Prioritized); len(edits) > 0 {
					file.Snapshot.Priority, edits = edits[0], edits[1:]
					hangups <- syscall.SIGHUP
					<-ctx.Done()
				}
				return nil
			}
			return &instance{run: run, renew: func(context.Context) {}, started: func() bool { return true }}, err
		},
	}
	first, err := r.build(running, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.use(running, first)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second) // an ignored change leaves the connector running
	defer cancel()
	if err := r.run(ctx, hangups); err != nil || !slices.Equal(prioritized, []bool{false, true, false}) {
		t.Errorf("the connectors ran with priority %v: %v", prioritized, err)
	}
}

func TestTheStatusWarnsUntilTheFileIsInEffect(t *testing.T) {
	running := config.Default()
	running.Kafka.SASL.Password = config.NewSecret("a-password")
	renamed := running
	renamed.Name = "other"
	log, logs, err := newReloadableLogger(running, advise.Local{}, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	r := &reloader{log: log, logs: logs, metrics: newReloadMetrics(prometheus.NewRegistry())}
	c := &instance{poller: polling.New(polling.Options{Registerer: prometheus.NewRegistry()})}
	r.use(running, c)
	warnings := func() string { return strings.Join(r.report().Warnings, "\n") }
	r.reject(errors.New("invalid: a-password"))
	body, err := json.Marshal(r.status())
	var shown statusOutput
	var text strings.Builder
	if err := errors.Join(err, json.Unmarshal(body, &shown), shown.write(&text, time.Now())); err != nil {
		t.Fatal(err)
	}
	hasOutcome := strings.Contains(text.String(), "rejected at 20") && strings.Contains(text.String(), "invalid: ")
	if !hasOutcome || bytes.Contains(body, []byte("a-password")) {
		t.Errorf("after a rejection, want its time and its reason without the secret:\n%s\n%s", &text, body)
	}
	for _, step := range []struct {
		file config.Config
		want string
	}{{renamed, "changed keys are not in effect until you restart: name"}, {running, ""}} {
		r.load = func() (config.Config, error) { return step.file, nil }
		if _, err := r.prepare(t.Context(), c); err != nil || warnings() != step.want {
			t.Errorf("got %q, want %q: %v", warnings(), step.want, err)
		}
	}
}

func TestTheStatusFailsWhileTheFileIsNotInEffect(t *testing.T) {
	const start = "name: shop\nkafka: {brokers: ['k:9092']}\nsource:\n  dsn: postgres://u@db/shop\n"
	const hiding = start + "  columns: {public.users: {exclude: [phone], gone: [phone]}}\n"
	parse := func(text string) (config.Config, error) {
		return config.Parse([]byte(text), func(string) (string, bool) { return "", false }, nil)
	}
	running, err := parse(start)
	log, logs, logErr := newReloadableLogger(running, advise.Local{}, io.Discard)
	if err := errors.Join(err, logErr); err != nil {
		t.Fatal(err)
	}
	standby := &instance{ready: func() (string, error) { return connector.RoleStandby, nil }}
	r := &reloader{
		log: log, logs: logs, metrics: newReloadMetrics(prometheus.NewRegistry()),
		build: func(config.Config, *instance) (*instance, error) { return standby, nil },
	}
	r.use(running, standby)
	for _, step := range []struct {
		name, file      string
		refusal         error
		passes, columns bool
	}{
		{name: "no YAML", file: "a: ["},
		{name: "put back", file: start, passes: true},
		{name: "a typo elsewhere", file: start + "tpyo: 1"},
		{name: "a typo beside a coming column", file: hiding + "tpyo: 1", columns: true},
		{name: "refused by the check", file: hiding, refusal: errors.New("refused"), columns: true},
		{name: "only another key awaits a restart", file: start + "topics: {prefix: other}", passes: true},
		{name: "the columns await a restart", file: hiding + "topics: {prefix: other}", columns: true},
		{name: "applied", file: hiding, passes: true},
	} {
		r.load = func() (config.Config, error) { return parse(step.file) }
		r.check = func(context.Context, config.Config, config.Config) error {
			if !r.columnsDiffer.Load() {
				t.Errorf("%s: the columns count as in effect during the check", step.name)
			}
			return step.refusal
		}
		if next, err := r.prepare(t.Context(), standby); err != nil {
			r.reject(err)
		} else if next != nil {
			r.accept(*next)
		}
		problems, _ := problem.Texts(r.problems())
		namesColumns := strings.Contains(strings.Join(problems, "\n"), "source.columns is not in effect")
		_, err := r.ready()
		if (len(problems) == 0) != step.passes || (err != nil) != step.columns || namesColumns != step.columns {
			t.Errorf("%s: ready: %v; problems: %q", step.name, err, problems)
		}
	}
}
