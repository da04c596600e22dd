package main

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// networkFaults disturb all connections to PostgreSQL, or those to some brokers.
func networkFaults() (faults []fault) {
	for _, f := range []struct {
		fault
		do func(*world, dice, []*harness.Proxy) bool
	}{
		{fault{name: "cut", weight: 5, early: true}, cut},
		{fault{name: "refused", weight: 2}, refuse},
		{fault{name: "stalled", weight: 8, early: true}, stall},
		{fault{name: "one-way", weight: 3}, oneWay},
		{fault{name: "long-stall", weight: 1, slow: true}, longStall},
		{fault{name: "silent", weight: 1, slow: true}, silence},
	} {
		postgres, kafka := f.fault, f.fault
		postgres.name, kafka.name = "postgres-"+f.name, "kafka-"+f.name
		postgres.do = func(w *world, d dice) bool { return f.do(w, d, []*harness.Proxy{w.db.proxy}) }
		kafka.do = func(w *world, d dice) bool {
			all := w.kafka.gate.proxies
			return f.do(w, d, pick(d, all, all[d.IntN(len(all)):]))
		}
		faults = append(faults, postgres, kafka)
	}
	return faults
}

func sum(proxies []*harness.Proxy, f func(*harness.Proxy) int) (n int) {
	for _, p := range proxies {
		n += f(p)
	}
	return n
}

func cut(_ *world, _ dice, proxies []*harness.Proxy) bool {
	return sum(proxies, (*harness.Proxy).Cut) > 0
}

func refuse(w *world, d dice, proxies []*harness.Proxy) bool {
	for _, p := range proxies {
		p.Refuse()
	}
	struck := cut(w, d, proxies)
	w.linger(d, time.Second)
	for _, p := range proxies {
		p.Accept()
	}
	return struck
}

// disturb reports whether bytes were held or dropped after apply.
func (w *world) disturb(d dice, proxies []*harness.Proxy, apply func(*harness.Proxy, harness.Direction)) bool {
	before := sum(proxies, (*harness.Proxy).Disturbed)
	direction := pick(d, harness.ToServer, harness.ToClient, harness.Both)
	for _, p := range proxies {
		apply(p, direction)
	}
	w.write(1)
	return w.poll(patience/4, func() bool { return sum(proxies, (*harness.Proxy).Disturbed) > before })
}

func stall(w *world, d dice, proxies []*harness.Proxy) bool {
	struck := w.disturb(d, proxies, (*harness.Proxy).Hold)
	w.linger(d, time.Second)
	for _, p := range proxies {
		p.Release()
	}
	return struck
}

// longStall outlasts the shorter timeouts. walrelay must report it.
func longStall(w *world, d dice, proxies []*harness.Proxy) bool {
	struck := w.disturb(d, proxies, func(p *harness.Proxy, _ harness.Direction) { p.Hold(harness.Both) })
	lsn := w.lsn("pg_current_wal_insert_lsn")
	w.sql(w.transfer(d))
	if w.sleep(12*time.Second) && !w.polling {
		w.await("the status to report a stall", func() bool {
			leader, s, _ := w.leader()
			return leader == nil || len(s.Problems) > 0 || w.passed(lsn) // by way of the other brokers
		})
	}
	for _, p := range proxies {
		p.Release()
	}
	return struck
}

// silence drops the bytes of the open connections for good. walrelay has to notice by itself.
func silence(w *world, d dice, proxies []*harness.Proxy) bool {
	struck := w.disturb(d, proxies, func(p *harness.Proxy, direction harness.Direction) { p.Forget(direction) })
	if w.restricted != nil && proxies[0] == w.db.proxy {
		// The old sessions fill the role's limit until the server's keepalive ends them. The proxy answers its probes.
		keepalive := time.AfterFunc(time.Minute, func() { w.db.proxy.Cut() })
		defer keepalive.Stop()
	}
	w.catchUp()
	cut(w, d, proxies) // an idle connection would otherwise be the next fault's
	return struck
}

// oneWay drops bytes until the network resets the connections.
func oneWay(w *world, d dice, proxies []*harness.Proxy) bool {
	struck := w.disturb(d, proxies, func(p *harness.Proxy, direction harness.Direction) { p.Forget(direction) })
	w.linger(d, 500*time.Millisecond)
	cut(w, d, proxies)
	return struck
}

// requestFaults disturb a single Kafka request.
func requestFaults() []fault {
	on := func(m mishap, keys ...kmsg.Key) func(*world, dice) bool {
		return func(w *world, d dice) bool {
			t := &trap{key: pick(d, keys...), mishap: m, pause: time.Duration(d.IntN(1500)) * time.Millisecond}
			if w.polling {
				t.key = kmsg.Produce
			}
			return w.setTrap(d, t)
		}
	}
	keys := []kmsg.Key{kmsg.Produce, kmsg.Produce, kmsg.Produce, kmsg.EndTxn, kmsg.EndTxn, kmsg.EndTxn, kmsg.InitProducerID}
	return []fault{
		{name: "request-lost", weight: 10, do: on(loseRequest, keys...), early: true},
		{name: "answer-lost", weight: 12, do: on(loseAnswer, keys...), early: true},
		{name: "request-delayed", weight: 10, do: on(delay, keys...), early: true},
		{name: "request-repeated", weight: 10, do: on(repeat, keys...), early: true},
		{name: "late-produce", weight: 7, do: on(late, kmsg.Produce), fits: streams},
		{name: "late-endtxn", weight: 6, do: on(late, kmsg.EndTxn), fits: streams},
	}
}

func (w *world) setTrap(d dice, t *trap) bool {
	w.note("the trap is for %s", t.key.Name())
	disarm := w.kafka.gate.arm(t)
	defer disarm()
	if t.key == kmsg.InitProducerID { // only a new session sends it
		w.db.proxy.Cut()
	}
	w.write(1)
	if t.mishap == late && d.chance(50) {
		w.order(40)
	}
	if w.poll(patience, t.struck.Load) || t.mishap != late {
		return t.struck.Load()
	}
	disarm()
	return w.poll(patience/4, t.struck.Load)
}
