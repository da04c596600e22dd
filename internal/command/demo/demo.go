package demo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/walrelay/walrelay/internal/kafka"
)

const (
	// shopName is the connector's name, and so the prefix of topics and slot.
	shopName = "shop"
	// slotName is the default slot name for shopName.
	slotName = "walrelay_shop"
	// topicPartitions is the default of topics.partitions.
	topicPartitions = 6
	// compactAfter is the default of topics.compact-after. The connector warns about a topic without its settings.
	compactAfter = 7 * 24 * time.Hour

	// DefaultDeliveryTimeout is long enough for a connector that was killed just before the end and must restart.
	DefaultDeliveryTimeout = 15 * time.Second

	// startTimeout limits the connector's start, and drainTimeout the final read of the topics.
	startTimeout = 60 * time.Second
	drainTimeout = 10 * time.Second
	// closeTimeout limits the cleanup after the parts have stopped.
	closeTimeout = 5 * time.Second

	footerEvery = 500 * time.Millisecond
)

// Database is a running PostgreSQL with wal_level logical.
type Database interface {
	// DSN returns a superuser's connection string as a URL, with its password.
	DSN() string
	// Close stops the server and removes its files.
	Close() error
}

// Options configures the demo. StartDatabase, Screen and Connector are required.
type Options struct {
	// StartDatabase starts a PostgreSQL server with its files in dir, which does not exist yet. notify prints a
	// progress message.
	StartDatabase func(ctx context.Context, dir string, notify func(string)) (Database, error)
	// Connector is the program and its first arguments; the demo adds -c FILE. It
	// runs as a child process, so that it can be killed.
	Connector []string

	Screen    *Screen
	Rate      float64       // the shop's transactions per second
	Seed      uint64        // the shop's random seed
	Events    int           // stop after this many records; 0: no limit
	Duration  time.Duration // stop after this time; 0: no limit
	KillEvery time.Duration // interval between SIGKILLs of the connector; 0: never
	Keys      <-chan byte   // from WatchKeys; nil: none
	Listen    string        // address of the status page; a free port is used if it is taken
	KafkaPort int           // 0: a free one

	// DeliveryTimeout is how long to wait at the end for committed changes to arrive. 0: DefaultDeliveryTimeout.
	DeliveryTimeout time.Duration
}

// Run runs the demo until ctx is done, a limit is reached or a part fails. It always cleans up. It returns an error
// if a part failed, or if the shop's committed changes did not arrive exactly once and in order. Cancellation is
// not an error.
func Run(ctx context.Context, o Options) error {
	o.DeliveryTimeout = cmp.Or(o.DeliveryTimeout, DefaultDeliveryTimeout)
	d := &demo{Options: o, ledger: NewLedger()}
	err := d.start(ctx)
	if err == nil {
		err = d.watch(ctx)
		// ctx is usually canceled by now. Each shutdown step has its own timeout.
		err = errors.Join(err, d.finish(context.WithoutCancel(ctx), err == nil))
	} else if ctx.Err() != nil {
		err = nil // Ctrl-C during the start
	}
	d.Screen.EndFooter()
	return errors.Join(err, d.close())
}

// demo is one run.
type demo struct {
	Options
	ledger  *Ledger
	dir     workDir
	kafka   *kfake.Cluster
	client  *consumer
	process *connector
	hint    string // the footer's second line

	shop, connector, consumer *part

	closers []func() error // run in reverse by close
}

// part is a goroutine that can be stopped. A signal does not cancel its context: finish stops the parts in order.
type part struct {
	cancel context.CancelFunc
	done   chan struct{} // closed when err is set
	err    error
}

func startPart(ctx context.Context, f func(context.Context) error) *part {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	p := &part{cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(p.done)
		p.err = f(ctx)
	}()
	return p
}

// stop stops the part and returns its error. It does nothing if p is nil.
func (p *part) stop() error {
	if p == nil {
		return nil
	}
	p.cancel()
	<-p.done
	return p.err
}

// onClose registers a cleanup function for close.
func (d *demo) onClose(f func() error) { d.closers = append(d.closers, f) }

// close stops any parts left running by a failed start, then runs the cleanup functions in reverse order.
func (d *demo) close() error {
	err := errors.Join(d.shop.stop(), d.connector.stop(), d.consumer.stop())
	for i := len(d.closers) - 1; i >= 0; i-- {
		err = errors.Join(err, d.closers[i]())
	}
	return err
}

// start starts everything, in the order given in the package comment.
func (d *demo) start(ctx context.Context) (err error) {
	d.Screen.Footer(" starting PostgreSQL, Kafka and the connector …")
	dir, err := MakeTempDir("walrelay-demo-")
	if err != nil {
		return err
	}
	d.dir = workDir(dir)
	d.onClose(d.dir.remove)
	db, err := d.StartDatabase(ctx, d.dir.path("postgres"), d.Screen.Note)
	if err != nil {
		return fmt.Errorf("start PostgreSQL: %w", err)
	}
	d.onClose(db.Close)
	dsn, version, err := CreateDatabase(ctx, db.DSN(), shopName)
	if err != nil {
		return err
	}
	shop, err := OpenShop(ctx, dsn, d.Seed, d.ledger, d.Screen.Note)
	if err != nil {
		return err
	}
	d.onClose(func() error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
		defer cancel()
		return shop.Close(ctx)
	})
	if err := d.startKafka(ctx); err != nil {
		return err
	}
	if err := d.startConnector(ctx, dsn, version); err != nil {
		return err
	}
	d.shop = startPart(ctx, func(ctx context.Context) error { return shop.Run(ctx, d.Rate) })
	return nil
}

// CreateDatabase creates a database and returns its DSN and the server's version. name must need no quotes.
func CreateDatabase(ctx context.Context, admin, name string) (dsn, version string, err error) {
	conn, err := pgx.Connect(ctx, admin)
	if err != nil {
		return "", "", fmt.Errorf("connect to PostgreSQL: %w", err)
	}
	defer func() { err = errors.Join(err, conn.Close(context.WithoutCancel(ctx))) }()
	if err := conn.QueryRow(ctx,
		"SELECT split_part(current_setting('server_version'), ' ', 1)").Scan(&version); err != nil {
		return "", "", fmt.Errorf("query the PostgreSQL version: %w", err)
	}
	if _, err := conn.Exec(ctx, "CREATE DATABASE "+name); err != nil {
		return "", "", fmt.Errorf("create database %s: %w", name, err)
	}
	u, err := url.Parse(admin)
	if err != nil {
		// The parser's error quotes the URL, and the URL holds the password.
		return "", "", errors.New("read the database's DSN: want a URL")
	}
	u.Path = "/" + name
	return u.String(), version, nil
}

// startKafka starts the embedded Kafka, creates the expected topics and starts the consumer. The connector could
// create the topics, but the first latencies would then include topic discovery.
func (d *demo) startKafka(ctx context.Context) error {
	cluster, err := StartKafka(ctx, kfake.Ports(d.KafkaPort))
	if err != nil {
		return err
	}
	d.kafka = cluster
	d.onClose(func() error { cluster.Close(); return nil })
	keyed := kafka.TopicSpec{CompactAfter: compactAfter}.WithFirstRow("", true).For("").Config
	topics := map[string]map[string]string{
		"shop.public.customers": keyed, "shop.public.orders": keyed, "shop.public.order_items": keyed,
		eventTopicPrefix + "order": nil,
	}
	for t, settings := range topics {
		if err := cluster.CreateTopic(t, topicPartitions, settings); err != nil {
			return fmt.Errorf("create topic %s: %w", t, err)
		}
	}
	c, err := newConsumer(cluster.ListenAddrs(), shopName, d.ledger, d.Screen)
	if err != nil {
		return err
	}
	d.client = c
	d.onClose(func() error { c.client.Close(); return nil })
	d.consumer = startPart(ctx, c.run)
	return nil
}

// startConnector starts the connector, waits for its slot and prints the header.
func (d *demo) startConnector(ctx context.Context, dsn, version string) error {
	brokers := d.kafka.ListenAddrs()
	listen, err := freeAddress(ctx, d.Listen)
	if err != nil {
		return err
	}
	public, reference, err := d.dir.writeConnection(dsn)
	if err != nil {
		return err
	}
	config, err := d.dir.writeConfig(reference, brokers, listen)
	if err != nil {
		return err
	}
	h := header{version: version, dsn: public, brokers: brokers, config: config, status: "http://" + listen + "/",
		pgpass: d.dir.path("pgpass"), killable: d.Keys != nil}
	if d.process, err = newConnector(append(slices.Clone(d.Connector), "-c", config), string(d.dir)); err != nil {
		return err
	}
	d.onClose(d.process.close)
	d.connector = startPart(ctx, d.process.run)
	if err := d.awaitSlot(ctx, dsn); err != nil {
		return err
	}
	h.print(d.Screen)
	d.hint = h.hint()
	return nil
}

// awaitSlot waits until the connector's slot is fully created; all later commits are delivered. A slot has no
// confirmed position while it is being created.
func (d *demo) awaitSlot(ctx context.Context, dsn string) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	conn, err := pgx.Connect(ctx, dsn)
	if err != nil {
		return fmt.Errorf("connect to PostgreSQL: %w", err)
	}
	defer conn.Close(context.WithoutCancel(ctx))
	tick := time.Tick(50 * time.Millisecond)
	for {
		var ready bool
		err := conn.QueryRow(ctx, `SELECT count(*) > 0 FROM pg_replication_slots
			WHERE slot_name = $1 AND confirmed_flush_lsn IS NOT NULL`, slotName).Scan(&ready)
		if err != nil {
			return fmt.Errorf("wait for the connector's slot: %w%s", err, d.process.lastLines())
		}
		if ready {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for the connector's slot %s: %w%s", slotName, context.Cause(ctx),
				d.process.lastLines())
		case <-d.connector.done:
			if d.connector.err == nil {
				return errors.New("run the connector: it exited before creating its slot")
			}
			return nil // close returns the part's error
		case <-tick:
		}
	}
}
