package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	ledgerAccounts = 200
	busyAccounts   = 10 // the first accounts, which the load pays
	accountRange   = 1000
)

// ledgerKeys maps each type of key to the key of account g.
var ledgerKeys = map[string]string{
	"text": "'größe ' || g", "uuid": "md5(g::text)::uuid", "bytea": "decode(md5(g::text), 'hex')",
}

// posting is the column n of an account, and the payload of its event. It names the account and the payment, so a
// record is recognized whatever its key looks like. Before the first payment, it is the account's number.
type posting int

func (p posting) account() int { return int(p) % accountRange }
func (p posting) payment() int { return int(p) / accountRange }

// ledger is an application that has a table of accounts for each type of key, and knows what it has written.
type ledger struct {
	*snapshotFixture
	hasEvents       bool // each table has an outbox, with the same keys
	topicsNameTable bool // the topic of an outbox ends in its name

	consumer *kgo.Client    // of all topics
	consumed map[string]int // the last payment that the consumer has seen in each topic

	payments        int
	events, changes map[int][]posting // by account; changes lacks those of a gap
}

func (l *ledger) schema() (sql string) {
	for kind, key := range ledgerKeys {
		sql += fmt.Sprintf(`CREATE TABLE accounts_%[1]s (id %[1]s PRIMARY KEY, n int);
INSERT INTO accounts_%[1]s SELECT %s, g FROM generate_series(1, %d) g;`, kind, key, ledgerAccounts)
		if l.hasEvents {
			sql += fmt.Sprintf(`CREATE TABLE outbox_%[1]s (id bigserial PRIMARY KEY, aggregatetype text NOT NULL,
  aggregateid %[1]s NOT NULL, type text, payload jsonb NOT NULL, created_at timestamptz NOT NULL DEFAULT now());`, kind)
		}
	}
	return sql
}

func (l *ledger) tableTopics() (topics []string) {
	for kind := range ledgerKeys {
		topics = append(topics, l.topic("accounts_"+kind))
	}
	return topics
}

func (l *ledger) eventTopics() (topics []string) {
	if !l.hasEvents {
		return nil
	}
	for kind := range ledgerKeys {
		topic := "outbox.event." + l.name + "-" + kind
		if l.topicsNameTable {
			topic += ".outbox_" + kind
		}
		topics = append(topics, topic)
	}
	return topics
}

func (l *ledger) topics() []string { return slices.Concat(l.tableTopics(), l.eventTopics()) }

// payment returns a transaction that pays the first accounts in all tables. The caller must run it.
func (l *ledger) payment(accounts int) (sql string) {
	l.payments++
	base := l.payments * accountRange
	for account := 1; account <= accounts; account++ {
		l.events[account] = append(l.events[account], posting(base+account))
		l.changes[account] = append(l.changes[account], posting(base+account))
	}
	for kind := range ledgerKeys {
		update := fmt.Sprintf("UPDATE accounts_%s SET n = %d + n %% %d WHERE n %% %[3]d <= %d", kind, base, accountRange, accounts)
		if l.hasEvents {
			update = fmt.Sprintf(`WITH a AS (%s RETURNING *) INSERT INTO outbox_%s (aggregatetype, aggregateid, type, payload)
SELECT '%s-%[2]s', id, 'paid', to_jsonb(n) FROM a`, update, kind, l.name)
		}
		sql += update + ";"
	}
	return sql
}

// payInGap pays every account while there is no slot. The events can be recovered, but of a row only its last value.
func (l *ledger) payInGap() {
	l.pg.Exec(l.payment(ledgerAccounts))
	for account, changes := range l.changes {
		l.changes[account] = changes[:len(changes)-1]
	}
}

// startLoad pays the busy accounts until it is ended. Meanwhile, only the load may use the ledger's counts.
func (l *ledger) startLoad() *snapWriters {
	load := l.write(1, 100*time.Millisecond, func(ctx context.Context, conn *pgx.Conn, _, _ int) error {
		_, err := conn.Exec(ctx, l.payment(busyAccounts))
		return err
	})
	load.waitSteps(1)
	return load
}

// lastPayment returns the number of the last committed payment.
func (l *ledger) lastPayment() int {
	last, err := strconv.Atoi(l.pg.Value("SELECT max(n) FROM accounts_text"))
	failOn(l.t, err)
	return posting(last).payment()
}

// postingOf decodes an event or a change, and reports whether it is a row that was read.
func (l *ledger) postingOf(r *kgo.Record) (p posting, isRead bool) {
	if strings.HasPrefix(r.Topic, "outbox.") {
		failOn(l.t, json.Unmarshal([]byte(strings.Trim(string(r.Value), `"`)), &p)) // Debezium's payload is a string
		return p, false
	}
	var change struct {
		Op    string
		After struct{ N posting }
	}
	failOn(l.t, json.Unmarshal(r.Value, &change))
	return change.After.N, change.Op == "r"
}

// delivered returns the number of records in some topics, and the last payment among them.
func (l *ledger) delivered(topics []string) (records, payment int) {
	for _, topic := range topics {
		for _, r := range l.kafka.Committed(l.t, topic) {
			p, _ := l.postingOf(r)
			records, payment = records+1, max(payment, p.payment())
		}
	}
	return records, payment
}

// accountRecords are the records of one account in one topic.
type accountRecords struct {
	all, streamed []posting
	places        []string // the partitions and keys
}

func (l *ledger) recordsByAccount(topic string) map[int]accountRecords {
	accounts, partitions := map[int]accountRecords{}, map[int32]bool{}
	for _, r := range l.kafka.Committed(l.t, topic) {
		p, isRead := l.postingOf(r)
		a := accounts[p.account()]
		a.all = append(a.all, p)
		if !isRead {
			a.streamed = append(a.streamed, p)
		}
		a.places = slices.Compact(append(a.places, fmt.Sprintf("%d %q", r.Partition, r.Key)))
		accounts[p.account()], partitions[r.Partition] = a, true
	}
	if len(partitions) < 2 {
		l.t.Fatalf("%s has records in %d partitions, so no key could move", topic, len(partitions))
	}
	return accounts
}

// wantEachOnce requires that each account has one key and one partition, and each event and change once and in order.
// A row may have been read this many times. Unless the file forbids reads, each row must be in its topic.
func (l *ledger) wantEachOnce(reads int) {
	l.t.Helper()
	l.waitDelivered(l.payments)
	snapshot, _ := l.config["snapshot"].(yamlMap)
	readsRows := snapshot["mode"] != "never"
	for _, topic := range l.topics() {
		accounts, isTable := l.recordsByAccount(topic), slices.Contains(l.tableTopics(), topic)
		for account := 1; account <= ledgerAccounts; account++ {
			got, want := accounts[account], l.events[account]
			row := slices.Max(append([]posting{posting(account)}, want...))
			if isTable {
				want = l.changes[account]
			}
			switch {
			case len(got.places) > 1:
				l.t.Fatalf("%s: account %d has the partitions and keys %s", topic, account, got.places)
			case !slices.Equal(got.streamed, want):
				l.t.Fatalf("%s: account %d has %v, want %v", topic, account, got.streamed, want)
			case !slices.IsSorted(got.all):
				l.t.Fatalf("%s: account %d goes back: %v", topic, account, got.all)
			case len(got.all)-len(got.streamed) > reads:
				l.t.Fatalf("%s: account %d was read more than %d times: %v", topic, account, reads, got.all)
			case isTable && readsRows && !slices.Contains(got.all, row):
				l.t.Fatalf("%s: account %d has %v, and lacks its row %d", topic, account, got.all, row)
			}
		}
	}
}

// waitDelivered waits until each topic has a record of this payment or a later one.
func (l *ledger) waitDelivered(payment int) {
	l.t.Helper()
	if l.consumer == nil {
		const metadataAge = 100 * time.Millisecond // the topics of events may not exist yet
		l.consumed = map[string]int{}
		l.consumer = l.kafka.Client(l.t, kgo.ConsumeTopics(l.topics()...), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
			kgo.MetadataMinAge(metadataAge), kgo.FetchMaxWait(metadataAge))
	}
	ctx, cancel := context.WithTimeout(l.t.Context(), longTimeout)
	defer cancel()
	for slices.ContainsFunc(l.topics(), func(topic string) bool { return l.consumed[topic] < payment }) {
		for _, r := range l.consumer.PollFetches(ctx).Records() {
			p, _ := l.postingOf(r)
			l.consumed[r.Topic] = max(l.consumed[r.Topic], p.payment())
		}
		if ctx.Err() != nil {
			l.t.Fatalf("waited for payment %d in %v, which end with %v", payment, l.topics(), l.consumed)
		}
	}
}
