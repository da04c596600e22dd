package main

import (
	"net/http"
	"regexp"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/internal/dev/torture/oracle"
)

func fakeBrokerFaults() []fault {
	acls := func(p *plan) bool { return p.fake.acls && !p.polling }
	return []fault{
		{name: "broker-error", weight: 12, do: brokerError},
		{name: "leaders-moved", weight: 6, do: moveLeaders, fits: func(p *plan) bool { return p.fake.nodes > 1 }},
		{name: "acl-topic", weight: 5, do: denyTopic, fits: acls},
		{name: "acl-checkpoint", weight: 2, do: denyCheckpoint, fits: acls},
		{name: "topic-deleted", weight: 56, do: deleteTopic, fits: func(p *plan) bool {
			return some(replaceable)(p) && p.get("topics.create", "") == ""
		}},
		{name: "topics-compacted", weight: 2, do: compact, fits: streams},
		{name: "registry-outage", weight: 2, do: registryOutage, fits: func(p *plan) bool {
			return p.format.Value != "json" && !p.polling
		}},
	}
}

// disturbCluster runs a fault of real brokers, after those of other worlds.
func (w *world) disturbCluster(d dice, f brokerFault) bool {
	c, g := w.rig.cluster, w.kafka.gate
	c.turn.Lock()
	defer c.turn.Unlock()
	if !w.catchUp() {
		return false
	}
	c.faulted.Store(true)
	defer c.faulted.Store(false)
	v := victim{
		TransactionalID: w.transactionalID(), CheckpointTopic: w.checkpointTopic(),
		Requests: g.requests.Load, Throttled: g.throttled.Load,
	}
	v.ClientID = w.get("kafka.client-id", "kgo")
	w.mayExit = w.restartIfDenied
	var struck bool
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		struck, err = f.Do(w.rig.ctx, d.Rand, v) // it must undo the fault even if this world fails
	}()
	for waiting := true; waiting; {
		select {
		case <-done:
			waiting = false
		case <-time.After(300 * time.Millisecond):
			w.write(1)
		}
	}
	w.must(err)
	if f.Name == "quota" { // it has replaced the world's own
		w.setQuotas()
	}
	w.catchUp()
	return struck
}

// brokerError answers some requests with an error that can pass.
func brokerError(w *world, d dice) bool {
	key, errs := kmsg.Produce, []*kerr.Error{
		kerr.NotLeaderForPartition, kerr.NotEnoughReplicas, kerr.NotEnoughReplicasAfterAppend, kerr.RequestTimedOut,
		kerr.KafkaStorageError,
	}
	if d.chance(40) && !w.polling {
		key, errs = kmsg.EndTxn, []*kerr.Error{
			kerr.CoordinatorNotAvailable, kerr.NotCoordinator, kerr.CoordinatorLoadInProgress,
			kerr.ConcurrentTransactions, kerr.UnknownServerError, kerr.InvalidProducerIDMapping,
		}
	}
	f := kfake.Fault{Keys: []kmsg.Key{key}, Err: pick(d, errs...), Count: d.between(1, 3)}
	w.note("%d times %s for %s", f.Count, f.Err.Message, key.Name())
	handle := w.kafka.fake.Fault(f)
	defer handle.Remove()
	w.write(1)
	w.poll(patience/4, func() bool { return handle.Hits() >= f.Count })
	return handle.Hits() > 0
}

func moveLeaders(w *world, _ dice) bool {
	fake := w.kafka.fake
	nodes := func() [2]int32 {
		return [2]int32{fake.CoordinatorFor(w.transactionalID()), fake.LeaderFor(w.checkpointTopic(), 0)}
	}
	before := nodes()
	fake.ShufflePartitionLeaders()
	fake.RehashCoordinators()
	return nodes() != before && !w.polling
}

var denial = regexp.MustCompile(`(?i)AUTHORIZATION_FAILED|not authorized|ACL`)

// restartIfDenied accepts the exit of an instance that may not use its checkpoint topic or transactional id.
func (w *world) restartIfDenied(in *instance) bool {
	if !denial.Match(in.lastWords()) {
		return false
	}
	w.replenish()
	return true
}

func denyWrite(acl *kadm.ACLBuilder) *kadm.ACLBuilder {
	return acl.Deny("User:" + kafkaUser).DenyHosts("*").Operations(kadm.OpWrite).
		ResourcePatternType(kadm.ACLPatternLiteral)
}

// deny adds an ACL until walrelay has complained about it.
func (w *world) deny(d dice, acl *kadm.ACLBuilder) (struck bool) {
	acl = denyWrite(acl)
	from := len(w.output.bytes())
	_, err := w.kafka.admin.CreateACLs(w.ctx, acl)
	w.must(err)
	w.write(3)
	struck = w.poll(patience/2, func() bool {
		return denial.Match(w.output.bytes()[from:]) || denial.MatchString(w.statuses())
	})
	w.linger(d, 2*time.Second)
	_, err = w.kafka.admin.DeleteACLs(w.ctx, acl)
	w.must(err)
	return struck
}

func denyTopic(w *world, d dice) bool {
	t := pick(d, w.tables[1:]...)
	cp, _, err := w.kafka.store.Peek(w.ctx)
	w.must(err)
	if _, polled := cp.Members[t.Name]; t.late && !polled {
		w.gap(t) // a new table is not waited for
	}
	for _, other := range w.tables {
		if other.Topics[0] == t.Topics[0] {
			w.mayBeSetAside(other)
		}
	}
	return w.deny(d, kadm.NewACLs().Topics(t.Topics...)) && w.catchUp()
}

func denyCheckpoint(w *world, d dice) bool {
	w.mayExit = func(in *instance) bool { return denial.Match(in.lastWords()) }
	struck := w.deny(d, pick(d, kadm.NewACLs().Topics(w.checkpointTopic()),
		kadm.NewACLs().TransactionalIDs(w.transactionalID())))
	w.mayExit = w.restartIfDenied
	return w.catchUp() && struck
}

// deleteTopic takes all records of a table away.
func deleteTopic(w *world, d dice) bool {
	t := w.victim(d, replaceable)
	w.catchUp()
	w.sometimesStopped(d)
	w.needsRead(t)
	t.Allowances = append(t.Allowances, oracle.Allowance{Limit: oracle.DeletedTopic, To: oracle.Open})
	struck := w.kafka.fake.DeleteTopic(t.Topics[0]) == nil
	w.forgetTopic(t.Topics[0])
	w.migrate(t, "%s", t.insert(d, 0, 5))
	return w.catchUp() && struck
}

// registryOutage fails the registry while a table needs a new schema.
func registryOutage(w *world, d dice) bool {
	var refused atomic.Bool
	w.mayBeSetAside(w.tables...)
	w.kafka.registry.Intercept(func(answer http.ResponseWriter, _ *http.Request) bool {
		refused.Store(true)
		http.Error(answer, "down for maintenance", http.StatusServiceUnavailable)
		return true
	})
	defer w.kafka.registry.ClearInterceptors()
	addColumn(w, d)
	w.poll(patience/2, refused.Load)
	w.linger(d, time.Second)
	return refused.Load()
}
