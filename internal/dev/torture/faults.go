package main

import (
	"slices"
	"time"
)

// fault is one kind of disturbance.
type fault struct {
	name   string
	weight int
	// do injects the fault and undoes what would last. It reports whether the fault provably hit the connector.
	do func(w *world, d dice) (struck bool)
	// fits, if not nil, reports whether the fault is possible in a world.
	fits func(*plan) bool
	// early allows the fault while the connector starts or recovers.
	early bool
	// slow means that recovery takes up to a minute.
	slow bool
}

// action is one injection. Its seed decides the details, so removing an action does not change the others.
type action struct {
	Fault string `json:"fault"`
	Seed  uint64 `json:"seed"`
}

func streams(p *plan) bool { return !p.polling }

// A long run has few worlds on real brokers, and fewer on three nodes. So each of their faults strikes about once in a
// world, and one that needs three nodes twice.
const (
	clusterWeight   = 15
	threeNodeWeight = 26
)

// faults returns the kinds that are possible on the rig's brokers.
func (r *rig) faults() []fault {
	all := slices.Concat(processFaults(), networkFaults(), requestFaults(), postgresFaults(), failoverFaults(), migrations(),
		operatorFaults(), topicFaults(), eventFaults(), outboxFaults(), slotFaults(), layoutFaults())
	all = append(all, fault{name: upgradeFault, do: upgrade, fits: upgradable})
	if r.cluster == nil {
		return append(all, fakeBrokerFaults()...)
	}
	for _, f := range r.cluster.Faults() {
		all = append(all, fault{name: f.Name, weight: f.Weight, do: func(w *world, d dice) bool {
			return w.disturbCluster(d, f)
		}})
	}
	return append(all, markerFaults()...)
}

// balanced raises the weights of the faults that fit few worlds, so that every kind strikes in a long run.
func balanced(faults []fault) []fault {
	const worlds = 1000
	plans := make([]*plan, worlds)
	for seed := range plans {
		plans[seed] = drawPlan(spec{Seed: uint64(seed), Postgres: 14 + seed%5, Kafka: fakeKafka}, "w")
	}
	faults = slices.Clone(faults)
	for i, f := range faults {
		fitting := 0
		for _, p := range plans {
			if f.fits == nil || f.fits(p) {
				fitting++
			}
		}
		if fitting == 0 { // it needs one of teamLayouts
			continue
		}
		least := 3 // for a fault that fits every world
		if f.slow {
			least = 2 // one of these takes as long as a world
		}
		faults[i].weight = max(f.weight, least*worlds/fitting)
	}
	return faults
}

// drawActions draws n of the faults that fit the plan. Half of the worlds that can be upgraded get that too.
func drawActions(p *plan, seed uint64, faults []fault, n int) (actions []action) {
	var urn []string
	d, upgrades := newDice(seed, 2), false
	for _, f := range faults {
		switch {
		case f.fits != nil && !f.fits(p):
		case f.name == upgradeFault:
			upgrades = d.chance(50)
		default:
			urn = append(urn, slices.Repeat([]string{f.name}, max(1, f.weight))...)
		}
	}
	for len(actions) < n && len(urn) > 0 {
		actions = append(actions, action{pick(d, urn...), uint64(d.Uint32())})
	}
	if upgrades {
		return withUpgrade(d, actions, faults)
	}
	return actions
}

func (w *world) inject(a action) {
	faults := slices.Concat(w.rig.faults(), kafkaChanges(), synchronousFaults(), changedRowFaults())
	i := slices.IndexFunc(faults, func(f fault) bool { return f.name == a.Fault })
	if i < 0 {
		w.fail("rig", "these brokers have no fault %q", a.Fault)
		return
	}
	f, d := faults[i], newDice(a.Seed, 3)
	if !w.streamed && w.server["logical_decoding_work_mem"] != "" { // a crash resets the statistics
		w.streamed = atoi(w.value("SELECT sum(stream_txns) FROM pg_stat_replication_slots")) > 0
	}
	switch {
	case f.early && d.chance(25):
		w.replenish()
		w.sleep(time.Duration(d.IntN(300)) * time.Millisecond)
	case d.chance(40) || w.delivered == 0 && !f.early:
		w.closeAllowances()
	default:
		w.ready()
	}
	if w.write(d.between(1, 3)); d.chance(10) {
		w.order(40)
	}
	if !w.sleep(time.Duration(d.IntN(15000)) * time.Microsecond) {
		return
	}
	w.note("%s (%d)", a.Fault, a.Seed)
	if f.do(w, d) && w.ctx.Err() == nil {
		w.struck[f.name]++
	} else {
		w.struck[f.name] += 0 // so that the tally shows a kind that never strikes
		w.note("%s did not strike", a.Fault)
	}
	w.supervise()
	w.mayExit = nil
	w.sometimesFind(newDice(a.Seed, 27))
	// A later read of the table would hide a repair that was left out.
	if w.repairDue && d.chance(30) && w.catchUp() {
		w.quietly(func() { w.verdict() })
	}
	w.repairDue = false
}
