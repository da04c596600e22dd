package main

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/walrelay/walrelay/internal/dev/hosting"
	"github.com/walrelay/walrelay/internal/dev/torture/oracle"
)

// restrictions are those of rented servers. kfake has only the ACLs that check prints, and real brokers have quotas.
type restrictions struct {
	connections int    // the role's limit
	poolMode    string // of PgBouncer, which only polling may use
	quotas      hosting.Quotas
}

// commandRoom is how many connections a command gets beside the fleet. Only the parts of one process take turns.
const commandRoom = 20

func (p *plan) drawRestrictions(d dice) {
	least := 5 // as check reports it
	if p.get("audit.enabled", "true") == "true" {
		least += 2
	}
	p.restricted = &restrictions{
		connections: p.instances*least + d.between(0, 2),
		quotas: hosting.Quotas{
			ProducedBytes: pick(d, 5e4, 2e5), ConsumedBytes: pick(d, 1.5e5, 3e5), CreatedPartitions: pick(d, 1.0, 2.0),
		},
	}
	if p.polling {
		p.restricted.poolMode = pick(d, "session", "transaction", "transaction")
	}
}

// restrict applies the restrictions. The configuration file must exist.
func (w *world) restrict() {
	r := w.restricted
	if r == nil {
		return
	}
	w.note("restrictions: %+v", *r)
	if r.poolMode != "" {
		w.startPooler()
	}
	w.setQuotas()
	if w.fake.acls {
		_, err := w.kafka.admin.DeleteACLs(w.ctx, kadm.NewACLs().Topics("*").TransactionalIDs("*").Allow().AllowHosts().
			Operations(kadm.OpAll).ResourcePatternType(kadm.ACLPatternLiteral))
		w.must(err)
	}
	w.grantPrintedACLs(w.configFile())
	w.limitConnections(0)
}

// setQuotas retries, because another world may have stopped the brokers.
func (w *world) setQuotas() {
	if w.restricted == nil {
		return
	}
	var err error
	w.wait(w.rig.bound, func() bool {
		err = w.restricted.quotas.Set(w.ctx, w.kafka.admin, "client-id", w.get("kafka.client-id", ""))
		return err == nil
	})
	w.must(err)
}

// producerThrottled reports whether a quota has acted on a produce request.
func (w *world) producerThrottled() bool {
	return w.kafka.gate != nil && w.kafka.gate.throttled.Load() > 0
}

func (w *world) startPooler() {
	pooler, err := hosting.StartPooler(w.ctx, hosting.PoolerOptions{
		Server: w.db.proxy.Addr(), Mode: w.restricted.poolMode, User: "walrelay", Password: oracle.Secret + "-password",
		Settings: []string{"query_timeout = 30"}, // only the pooler can notice that its server has gone silent
	})
	if w.must(err); err != nil {
		return
	}
	w.pooler = pooler
	w.closes = append(w.closes, func() { w.must(pooler.Close()) })
	w.set("source.dsn", dsn("walrelay", pooler.Addr()))
	w.writeConfig()
}

// grantPrintedACLs runs the calls of kafka-acls.sh that check prints for a file.
func (w *world) grantPrintedACLs(file string) {
	if w.restricted == nil || !w.fake.acls {
		return
	}
	_, script := w.command("check", "--fix=kafka", "-c", file)
	for line := range strings.Lines(script) {
		if strings.HasPrefix(line, "kafka-acls.sh ") {
			w.must(hosting.RunKafkaScript(w.ctx, w.kafka.admin, line))
		}
	}
}

// limitConnections gives the role its drawn limit, and extra more. It does nothing while PostgreSQL is down.
func (w *world) limitConnections(extra int) {
	if w.restricted == nil || w.db.outages.Load()%2 == 1 {
		return
	}
	w.sql(fmt.Sprint("SET LOCAL synchronous_commit = local; ALTER ROLE walrelay CONNECTION LIMIT ",
		w.restricted.connections+extra))
}
