package demo

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
)

// watch waits until ctx is done or a limit is reached, and returns nil. It returns an error if a part fails.
func (d *demo) watch(ctx context.Context) error {
	// Without an interval, Tick returns a channel that never fires.
	footers, limit, kills := time.Tick(footerEvery), time.Tick(d.Duration), time.Tick(d.KillEvery)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-limit:
			return nil
		case <-d.client.arrived:
			if d.Events > 0 && d.totals().Records() >= d.Events {
				return nil
			}
		case key := <-d.Keys:
			if key == keyTamper {
				d.tamper(ctx)
			} else {
				d.kill()
			}
		case <-kills:
			d.kill()
		case <-footers:
			d.Screen.Footer(footer(d.totals(), d.ledger.Count(), d.process.killed()), d.hint)
		case <-d.shop.done:
			return ended(d.shop, "the shop")
		case <-d.connector.done:
			return ended(d.connector, "the connector")
		case <-d.consumer.done:
			return ended(d.consumer, "the consumer")
		}
	}
}

// ended returns the error of a part that stopped unexpectedly. It clears the error, so that finish does not report
// it again.
func ended(p *part, name string) error {
	if err := p.err; err != nil {
		p.err = nil
		return err
	}
	return fmt.Errorf("run %s: it exited unexpectedly", name)
}

func (d *demo) totals() Totals { return d.client.stats.Totals(time.Now()) }

func (d *demo) kill() {
	if pid, ok := d.process.kill(); ok {
		d.Screen.Note(fmt.Sprintf("kill -9 %d: the connector is restarting. The shop keeps writing.", pid))
	}
}

// finish stops the parts in an order that lets every committed change arrive. If nothing failed, it checks and
// prints the result.
func (d *demo) finish(ctx context.Context, ok bool) error {
	shopErr := d.shop.stop() // finishes the current transaction
	if ok {
		d.awaitDelivery()
	}
	err := errors.Join(shopErr, d.connector.stop())
	if ok && err == nil {
		// Records sent during the shutdown could be duplicates too.
		drain, cancel := context.WithTimeout(ctx, drainTimeout)
		err = d.client.drain(drain, d.consumer.done)
		cancel()
	}
	err = errors.Join(err, d.consumer.stop())
	d.shop, d.connector, d.consumer = nil, nil, nil // so that close does not report their errors again
	if !ok || err != nil {
		return err
	}
	d.Screen.EndFooter()
	lines, err := summary(d.totals(), d.ledger.Count(), d.process.killed())
	for _, m := range d.ledger.Missing(10) {
		d.Screen.Warn("MISSING: " + m)
	}
	d.Screen.Line("")
	for _, l := range lines {
		d.Screen.Heading(l)
	}
	return err
}

// awaitDelivery waits until all committed changes have arrived or the timeout expires. The ledger then lists any
// missing ones. The shop must have stopped.
func (d *demo) awaitDelivery() {
	timeout := time.After(d.DeliveryTimeout)
	for d.ledger.Count().Missing > 0 {
		select {
		case <-d.ledger.AllArrived():
		case <-timeout:
			return
		case <-d.connector.done:
			return
		case <-d.consumer.done:
			return
		}
	}
}

// header is the introduction, with the addresses and commands to try.
type header struct {
	version, dsn, config, status, pgpass string
	brokers                              []string
	killable                             bool
}

// hint is the part of the header that stays on the screen.
func (h header) hint() string {
	if h.killable { // short, for 80 columns
		return " k: kill -9   d: damage Kafka   Ctrl-C: stop   status: " + h.status
	}
	return " Ctrl-C: stop   status page: " + h.status
}

func (h header) print(s *Screen) {
	s.EndFooter()
	s.Heading("walrelay demo: what a shop commits in PostgreSQL arrives in Kafka, each change exactly once")
	s.Line("")
	s.Line(fmt.Sprintf("  PostgreSQL %-5s %s", h.version, h.dsn))
	s.Line("  Kafka            " + strings.Join(h.brokers, ",") + "  (embedded; topics shop.* and outbox.event.*)")
	s.Line("  connector        walrelay run -c " + h.config)
	s.Line("  status page      " + h.status)
	s.Line("")
	s.Line("  Change rows      PGPASSFILE=" + h.pgpass + " psql '" + h.dsn + "'")
	s.Line("  Read the topics  kcat -b " + h.brokers[0] + " -t shop.public.orders   (or any Kafka client)")
	if h.killable {
		s.Line("  Kill it          press k: kill -9 the connector; nothing is lost or duplicated")
		s.Line("  Damage Kafka     press d: remove or alter a customer there; the audit finds and repairs it")
	}
	s.Line("  Stop it          Ctrl-C; only the download of PostgreSQL is kept")
	s.Line("")
	s.Line("  ● is an outbox event, other lines are table changes; last column: commit-to-consumer latency")
	s.Line("")
}
