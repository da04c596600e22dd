package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr/srfake"

	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
	"github.com/walrelay/walrelay/internal/dev/cdctest"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/dev/hosting"
	"github.com/walrelay/walrelay/internal/dev/pgsetup"
	"github.com/walrelay/walrelay/internal/dev/torture/oracle"
	"github.com/walrelay/walrelay/internal/kafka"
)

// finding is why a world failed. The rule "rig" means that this program failed, not walrelay.
type finding struct{ rule, detail string }

// Error returns the rule and the detail.
func (f *finding) Error() string { return f.rule + ": " + strings.TrimPrefix(f.detail, f.rule+": ") }

// world is a plan that runs. Its first failure cancels ctx, after which its methods do nothing and return at once.
// So a fault reads as a script. Only the goroutine of run uses it, apart from the workload.
type world struct {
	*plan
	rig    *rig
	spec   spec
	ctx    context.Context
	cancel context.CancelCauseFunc
	dir    string
	closes []func()

	db     *database
	admin  *session
	pooler *hosting.Pooler // nil without one
	load   workload
	kafka  kafkaSide
	fleet  []*instance
	// synchronous is zero unless the spec asks for it.
	synchronous syncStandby
	// released means that the fleet still runs the last release.
	released bool
	// mayExit, if not nil, reports whether the current fault explains an exit.
	mayExit func(*instance) bool

	history
	output  output // of walrelay
	diary   output // the same, between the steps of this program
	audited int    // the bytes of output that judgeAuditSoFar has read
	struck  map[string]int
	answers map[string]bool // the results that walrelay find has given
	objects int             // for unique names
	records *cdctest.Log    // as last read
	// consumed has every record that was ever read, by its place.
	consumed map[string]cdctest.Record
}

// history is what the oracle must know about the course of a world, in stamps.
type history struct {
	delivered int64 // walrelay has passed everything up to it; 0 before the first catchUp
	lost      [][2]int64
	repairDue bool // because of the current fault
	streamed  bool // PostgreSQL has sent a transaction before its end
	// killedRecovery means that a process has died at a step of a recovery.
	killedRecovery bool
	// forewarned has the events of which check has said that the current gap may cost some.
	forewarned map[*oracle.Events]bool
	// messageEvents is what the oracle must know about source.messages.
	messageEvents oracle.Events
	// interimTopics are not judged. See losesName.
	interimTopics []string

	changes oracle.TopicChanges
	// lacksHistory has the outbox tables of changes.Gone.
	lacksHistory map[string]bool
	// killedAcceptance means that recover --accept-kafka has died at one of its steps.
	killedAcceptance bool
}

type kafkaSide struct {
	gate     *gate
	fake     *kfake.Cluster // nil on real brokers
	registry *srfake.Registry
	options  []kgo.Opt // of a client that bypasses the gate
	client   *kgo.Client
	admin    *kadm.Client
	store    *kafka.Store
}

func (w *world) fail(rule, format string, args ...any) {
	w.cancel(&finding{rule, fmt.Sprintf(format, args...)})
}

func (w *world) must(err error) {
	if err != nil {
		w.fail("rig", "%v", err)
	}
}

func (w *world) note(format string, args ...any) {
	fmt.Fprintf(&w.diary, "%s %s\n", time.Now().UTC().Format("15:04:05.000"), fmt.Sprintf(format, args...))
}

func (w *world) unique() int {
	w.objects++
	return w.objects
}

// sql runs statements as the superuser, in one transaction.
func (w *world) sql(sql string) [][]string {
	rows, err := w.admin.run(w.ctx, sql)
	if err != nil {
		w.fail("rig", "%v, in: %s", err, sql)
	}
	return rows
}

func (w *world) value(sql string) string {
	if rows := w.sql(sql); len(rows) > 0 {
		return rows[0][0]
	}
	return ""
}

// atoi is for numbers from PostgreSQL. After a failure there is none.
func atoi(text string) int64 {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return 0
	}
	return n
}

// live builds the world, injects its faults and judges it.
func (w *world) live() {
	if w.build(); w.ctx.Err() != nil {
		return
	}
	stopWorkload := w.startWorkload()
	defer stopWorkload()
	w.replenish()
	for _, a := range w.spec.Actions {
		if w.inject(a); w.ctx.Err() != nil {
			return
		}
	}
	w.challengeAudit()
	w.note("the last fault is over")
	w.awaitRepairs()
	stopWorkload()
	w.judgeAudit()
	w.judge()
	w.find(newDice(w.spec.Seed, 27), w.rig.questions, true)
}

func (w *world) build() {
	for _, step := range []func() error{w.startPostgres, w.startKafka} {
		if w.must(step()); w.ctx.Err() != nil {
			return
		}
	}
	if w.spec.Aurora {
		w.sql(hosting.Aurora(true))
	}
	schema := w.schema()
	w.note("%s", schema)
	w.sql("SET LOCAL ROLE app;" + schema)
	if w.publication != "" {
		w.sql(w.createPublication())
	}
	for _, setting := range w.role {
		w.note("ALTER ROLE walrelay SET %s", setting)
		w.sql("ALTER ROLE walrelay SET " + setting)
	}
	if w.rig.cluster != nil {
		w.placeTopics()
	}
	if w.get("topics.create", "") == "false" {
		w.set("topics.compact-after", "0s") // createTopic does not compact, so the tables would get no rows
		w.createTopics(w.topicsToCreate()...)
	}
	if w.fromStandby {
		w.streamFromStandby()
	} else if w.onReplica {
		w.readOnReplica()
	} else if w.spec.Synchronous != "" {
		w.beginSynchronous()
	}
	for _, t := range w.tables {
		w.allow(t, oracle.FirstSnapshot)
	}
	w.writeConfig()
	w.restrict()
	if w.layout == uuidLayout {
		w.forewarn() // of the order of the existing rows
	}
}

func (w *world) startPostgres() error {
	template, err := w.rig.templates.get(w.ctx, w.major)
	if err != nil {
		return err
	}
	server, err := pgsetup.Clone(w.ctx, template, w.server)
	if err != nil {
		return err
	}
	w.db = databaseOn(server)
	w.admin = &session{db: w.db, user: pgserver.Superuser}
	w.closes = append(w.closes, func() {
		w.admin.close()
		// Quit lets the postmaster wait for its children, so that their CPU time is counted.
		w.must(errors.Join(server.Quit(), server.Close()))
	})
	if w.db.proxy, err = harness.NewProxy(server.Addr()); err != nil {
		return err
	}
	w.closes = append(w.closes, w.db.proxy.Close)
	return nil
}

func (w *world) startKafka() (err error) {
	k := &w.kafka
	var addrs []string
	if w.rig.cluster != nil {
		addrs = w.rig.cluster.Addrs()
	} else {
		if k.fake, k.options, err = w.fake.start(); err != nil {
			return err
		}
		w.closes, addrs = append(w.closes, k.fake.Close), k.fake.ListenAddrs()
	}
	k.options = append(k.options, kgo.SeedBrokers(addrs...), kgo.FetchMaxWait(100*time.Millisecond),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.DisableClientMetrics())
	client, err := kgo.NewClient(k.options...)
	if err != nil {
		return err
	}
	k.client = client
	k.admin, k.store = kadm.NewClient(client), kafka.NewStore(client, kafka.StoreOptions{Topic: w.checkpointTopic()})
	w.closes = append(w.closes, k.admin.Close, w.deleteTopics)
	if k.gate, err = newGate(addrs); err != nil {
		return err
	}
	w.closes = append(w.closes, k.gate.close)
	registry := ""
	if w.format.Value != "json" {
		k.registry = srfake.New()
		w.closes = append(w.closes, k.registry.Close)
		registry = k.registry.URL()
	}
	w.connect(w.db.proxy.Addr(), w.db.addr(), k.gate.addrs(), registry)
	return nil
}

// ownTopics matches the topics with the world's records.
func (w *world) ownTopics() string { return regexp.QuoteMeta(w.name) + `[.-].*` }

func (w *world) createTopics(topics ...string) {
	for _, topic := range topics {
		w.createTopic(topic, nil)
	}
}

func (w *world) createTopic(topic string, config map[string]*string) {
	w.await("the brokers to create "+topic, func() bool {
		_, err := w.kafka.admin.CreateTopic(w.ctx, 2, -1, config, topic)
		return err == nil || errors.Is(err, kerr.TopicAlreadyExists)
	})
}

// deleteTopics makes room on shared brokers. What it cannot delete goes with them.
func (w *world) deleteTopics() {
	if w.kafka.fake != nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	all, err := w.kafka.admin.ListTopics(ctx)
	own := []string{w.checkpointTopic()}
	for topic := range all {
		if strings.HasPrefix(topic, w.name) {
			own = append(own, topic)
		}
	}
	if err == nil {
		_, err = w.kafka.admin.DeleteTopics(ctx, own...)
	}
	if err != nil {
		w.note("delete topics: %v", err)
	}
}

func (w *world) close() {
	w.killAll()
	for i := len(w.closes) - 1; i >= 0; i-- {
		w.closes[i]()
	}
	w.must(os.RemoveAll(w.dir))
}
