package demo

import (
	"context"
	_ "embed" // for shop.sql
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/base/connect"
)

// shopSchema creates the shop's tables and its customers.
//
//go:embed shop.sql
var shopSchema string

// customers is the number of customers that shopSchema inserts.
const customers = 8

// stepTimeout limits one transaction of the shop. If a psql user holds a lock for longer, the shop aborts the
// transaction and continues.
const stepTimeout = 5 * time.Second

// maxFailures is how many transactions in a row may fail before the shop returns up.
const maxFailures = 5

// errDeclined makes the shop roll back: the card was declined.
var errDeclined = errors.New("card declined")

// errGone means that an order was deleted manually.
var errGone = errors.New("the order is gone")

// Shop simulates an online shop. It writes orders with their items and an event in one transaction, updates their
// status, and sometimes deletes a canceled order or rolls back. It has one connection and is not safe for
// concurrent use.
type Shop struct {
	conn   *pgx.Conn
	rand   *rand.Rand
	ledger *Ledger
	notify func(string)
	orders []order // those that are not delivered yet
}

// order is the shop's view of an open order. Its fields are updated only after the transaction commits.
type order struct {
	id     int64
	status string
	seq    int // of its last event
	total  cents
}

// cents is an amount of money.
type cents int64

// String formats the amount as a PostgreSQL numeric literal.
func (c cents) String() string { return fmt.Sprintf("%d.%02d", c/100, c%100) }

// OpenShop creates the shop's tables in the database dsn and returns a Shop that records its changes in ledger.
// notify is called for each rollback and each failed transaction. The caller closes the Shop.
func OpenShop(ctx context.Context, dsn string, seed uint64, ledger *Ledger, notify func(string)) (*Shop, error) {
	conn, err := pgx.Connect(ctx, dsn)
	if err != nil {
		return nil, fmt.Errorf("connect the shop: %w", err)
	}
	if _, err := conn.Exec(ctx, shopSchema); err != nil {
		return nil, errors.Join(fmt.Errorf("create the shop's tables: %w", err), conn.Close(ctx))
	}
	return &Shop{conn: conn, rand: rand.New(rand.NewPCG(seed, 1)), ledger: ledger, notify: notify}, nil
}

// Close closes the connection.
func (s *Shop) Close(ctx context.Context) error { return s.conn.Close(ctx) }

// Run executes rate transactions per second until ctx is done, and then returns nil. It always finishes the current
// transaction, because its outcome must be known.
func (s *Shop) Run(ctx context.Context, rate float64) error {
	var pause time.Duration
	for failures := 0; connect.Sleep(ctx, pause) == nil; {
		err := s.Step(context.WithoutCancel(ctx))
		if err != nil {
			failures++
			s.notify(fmt.Sprintf("the shop: %v", err))
		} else {
			failures = 0
		}
		if failures == maxFailures || s.conn.IsClosed() {
			return fmt.Errorf("run the shop: %w", err)
		}
		// Add ±50% jitter to look more realistic.
		pause = time.Duration(float64(time.Second) / rate * (0.5 + s.rand.Float64()))
	}
	return nil
}

// Step executes one randomly chosen transaction.
func (s *Shop) Step(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	roll := s.rand.IntN(100)
	switch {
	case roll < 7:
		return s.declined(ctx)
	case roll < 14:
		return s.customerMoves(ctx)
	case len(s.orders) < 3 || roll < 45:
		return s.newOrder(ctx)
	case roll < 53:
		return s.cancel(ctx)
	default:
		return s.advance(ctx)
	}
}

// txn is one transaction of the shop together with its entry in the ledger.
type txn struct {
	pgx.Tx
	entry *Entry
	rand  *rand.Rand
}

// inTx runs f in a transaction. It commits if f returns nil; otherwise it rolls back and returns the error.
func (s *Shop) inTx(ctx context.Context, f func(*txn) error) error {
	tx, err := s.conn.Begin(ctx)
	if err != nil {
		return fmt.Errorf("begin: %w", err)
	}
	var xid uint64
	// The xid matches source.tx_id in the records, which links them to the ledger.
	err = tx.QueryRow(ctx, `SELECT pg_current_xact_id()::text::bigint`).Scan(&xid)
	t := &txn{Tx: tx, entry: s.ledger.Begin(xid), rand: s.rand}
	if err == nil {
		err = f(t)
	}
	if err != nil {
		// ctx may have expired. An error is harmless: the server rolls back when the connection closes.
		rollback, cancel := context.WithTimeout(context.WithoutCancel(ctx), stepTimeout)
		defer cancel()
		_ = tx.Rollback(rollback)
		t.entry.Rollback()
		return err
	}
	if err := tx.Commit(ctx); err != nil {
		t.entry.Unknown()
		return fmt.Errorf("commit: %w", err)
	}
	t.entry.Commit()
	return nil
}

// newOrder places an order.
func (s *Shop) newOrder(ctx context.Context) error {
	var o order
	err := s.inTx(ctx, func(t *txn) (err error) {
		o, err = t.placeOrder(ctx)
		return err
	})
	if err == nil {
		s.orders = append(s.orders, o)
	}
	return err
}

// declined places an order and rolls it back.
func (s *Shop) declined(ctx context.Context) error {
	var o order
	err := s.inTx(ctx, func(t *txn) (err error) {
		if o, err = t.placeOrder(ctx); err != nil {
			return err
		}
		return errDeclined
	})
	if errors.Is(err, errDeclined) {
		s.notify(fmt.Sprintf("order %d, its items and its event: rolled back (card declined). None of it "+
			"will reach Kafka.", o.id))
		return nil
	}
	return err
}

// advance moves an order to its next status and writes the matching event.
func (s *Shop) advance(ctx context.Context) error {
	i := s.rand.IntN(len(s.orders))
	o := s.orders[i]
	var event string
	switch o.status {
	case "new":
		o.status, event = "paid", "payment.charged"
	case "paid":
		o.status, event = "shipped", "order.shipped"
	default:
		o.status, event = "delivered", "order.delivered"
	}
	o.seq++
	err := s.inTx(ctx, func(t *txn) error {
		tag, err := t.Exec(ctx, `UPDATE orders SET status = $2 WHERE id = $1`, o.id, o.status)
		if err != nil {
			return fmt.Errorf("update order: %w", err)
		}
		if tag.RowsAffected() == 0 {
			return errGone
		}
		t.entry.Row("u", "public.orders", o.id)
		return t.event(ctx, o, event)
	})
	if err != nil || o.status == "delivered" {
		return s.drop(i, err)
	}
	s.orders[i] = o
	return nil
}

// cancel deletes an open order and its items.
func (s *Shop) cancel(ctx context.Context) error {
	i := s.rand.IntN(len(s.orders))
	o := s.orders[i]
	o.seq++
	err := s.inTx(ctx, func(t *txn) error {
		rows, _ := t.Query(ctx, `DELETE FROM order_items WHERE order_id = $1 RETURNING id`, o.id) // rows has the error
		items, err := pgx.CollectRows(rows, pgx.RowTo[int64])
		if err != nil {
			return fmt.Errorf("delete items: %w", err)
		}
		for _, id := range items {
			t.entry.Row("d", "public.order_items", id)
		}
		tag, err := t.Exec(ctx, `DELETE FROM orders WHERE id = $1`, o.id)
		if err != nil {
			return fmt.Errorf("delete order: %w", err)
		}
		if tag.RowsAffected() == 0 {
			return errGone
		}
		t.entry.Row("d", "public.orders", o.id)
		return t.event(ctx, o, "order.cancelled")
	})
	return s.drop(i, err)
}

// drop forgets the i-th order, because it is complete, was deleted, or would fail again. errGone is not a failure.
func (s *Shop) drop(i int, err error) error {
	s.orders = append(s.orders[:i], s.orders[i+1:]...)
	if errors.Is(err, errGone) {
		return nil
	}
	return err
}

// customerMoves makes a table change without an outbox event.
func (s *Shop) customerMoves(ctx context.Context) error {
	cities := [...]string{"Berlin", "Kraków", "Oslo", "São Paulo", "Zürich", "東京"}
	id := int64(1 + s.rand.IntN(customers))
	return s.inTx(ctx, func(t *txn) error {
		tag, err := t.Exec(ctx, `UPDATE customers SET city = $2 WHERE id = $1`, id, cities[s.rand.IntN(len(cities))])
		if err != nil {
			return fmt.Errorf("update customer: %w", err)
		}
		if tag.RowsAffected() > 0 {
			t.entry.Row("u", "public.customers", id)
		}
		return nil
	})
}
