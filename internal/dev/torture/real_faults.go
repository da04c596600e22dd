package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/walrelay/walrelay/internal/base/connect"
)

// Faults implements brokers. Most of them stall every world on the cluster.
func (r *realBrokers) Faults() []brokerFault {
	faults := []brokerFault{
		{Name: "broker-kill", Weight: clusterWeight, Do: r.restartAfter(r.cluster.Kill)},
		{Name: "broker-pause", Weight: clusterWeight, Do: r.pause},
		{Name: "quota", Weight: clusterWeight, Do: r.quota},
		{Name: "broker-acl", Weight: clusterWeight, Do: r.deny},
	}
	if r.nodes > 1 {
		faults = append(faults, brokerFault{Name: "broker-stop", Weight: threeNodeWeight, Do: r.restartAfter(r.cluster.Stop)})
	}
	if r.isolated {
		faults = append(faults, brokerFault{Name: "broker-partition", Weight: threeNodeWeight, Do: r.partition})
	}
	return faults
}

// target draws a node that the victim depends on: its transaction coordinator, or its checkpoint topic's leader.
func (r *realBrokers) target(ctx context.Context, rng *rand.Rand, v victim) (int, error) {
	if rng.IntN(2) == 0 {
		m, err := r.metadata(ctx, 0)
		if err != nil {
			return 0, err
		}
		for _, t := range m.Topics {
			if *t.Topic == v.CheckpointTopic && len(t.Partitions) > 0 && t.Partitions[0].Leader > 0 {
				return int(t.Partitions[0].Leader) - 1, nil
			}
		}
	}
	return r.coordinator(ctx, v.TransactionalID)
}

// outage draws how long a node is away. About half of the outages outlast its session, so that its partitions move.
func outage(rng *rand.Rand) time.Duration {
	return time.Second + time.Duration(rng.IntN(15000))*time.Millisecond
}

// strikeNode runs a fault against a target. It has struck if the victim sent a request while the fault lasted, or had
// to send one to recover.
func (r *realBrokers) strikeNode(
	ctx context.Context, rng *rand.Rand, v victim, fault func(node int) (bool, error),
) (bool, error) {
	node, err := r.target(ctx, rng, v)
	if err != nil {
		return false, err
	}
	before := v.Requests()
	struck, err := fault(node)
	if err != nil {
		return false, err
	}
	err = r.waitWhole(ctx)
	return struck && v.Requests() > before, err
}

func (r *realBrokers) restartAfter(end func(node int) error) func(context.Context, *rand.Rand, victim) (bool, error) {
	return func(ctx context.Context, rng *rand.Rand, v victim) (bool, error) {
		return r.strikeNode(ctx, rng, v, func(node int) (bool, error) {
			if err := end(node); err != nil {
				return false, err
			}
			return true, r.cluster.Restart(ctx, node)
		})
	}
}

func (r *realBrokers) pause(ctx context.Context, rng *rand.Rand, v victim) (bool, error) {
	return r.strikeNode(ctx, rng, v, func(node int) (bool, error) {
		if err := r.cluster.Pause(node); err != nil {
			return false, err
		}
		err := connect.Sleep(ctx, outage(rng))
		return true, errors.Join(err, r.cluster.Resume(node))
	})
}

// partition cuts a node off from one or both of the others.
func (r *realBrokers) partition(ctx context.Context, rng *rand.Rand, v victim) (bool, error) {
	return r.strikeNode(ctx, rng, v, func(node int) (bool, error) {
		others := [][]int{{(node + 1) % 3}, {(node + 2) % 3}, {(node + 1) % 3, (node + 2) % 3}}
		if err := r.cluster.Partition(node, others[min(rng.IntN(4), 2)]...); err != nil {
			return false, err
		}
		err := connect.Sleep(ctx, outage(rng))
		dropped, healErr := r.cluster.Heal(node)
		return dropped, errors.Join(err, healErr)
	})
}

// quota limits the victim's bytes per second. It has struck if a broker throttled the victim.
func (r *realBrokers) quota(ctx context.Context, rng *rand.Rand, v victim) (bool, error) {
	alter := func(op kadm.AlterClientQuotaOp) error {
		op.Key = "producer_byte_rate"
		return r.retry(ctx, "alter a quota", func(ctx context.Context) error {
			altered, err := r.admin.AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{{
				Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: &v.ClientID}}, Ops: []kadm.AlterClientQuotaOp{op},
			}})
			for _, a := range altered {
				err = errors.Join(err, a.Err)
			}
			return err
		})
	}
	before := v.Throttled()
	if err := alter(kadm.AlterClientQuotaOp{Value: float64(int(4096) << rng.IntN(3))}); err != nil {
		return false, err
	}
	err := connect.Sleep(ctx, 2*time.Second+outage(rng)/4)
	return v.Throttled() > before, errors.Join(err, alter(kadm.AlterClientQuotaOp{Remove: true}))
}

// deny revokes the victim's rights on its transactional id or its checkpoint topic. It has struck if a broker logged
// a denial.
func (r *realBrokers) deny(ctx context.Context, rng *rand.Rand, v victim) (bool, error) {
	acl := kadm.NewACLs().Deny("User:ANONYMOUS").DenyHosts("*").Operations(kadm.OpAll).
		ResourcePatternType(kadm.ACLPatternLiteral)
	resource := "TransactionalId:LITERAL:" + v.TransactionalID
	if rng.IntN(2) == 0 {
		acl.TransactionalIDs(v.TransactionalID)
	} else {
		acl.Topics(v.CheckpointTopic)
		resource = "Topic:LITERAL:" + v.CheckpointTopic
	}
	before := r.denials(resource)
	err := r.retry(ctx, "create an ACL", func(ctx context.Context) error {
		created, err := r.admin.CreateACLs(ctx, acl)
		for _, c := range created {
			err = errors.Join(err, c.Err)
		}
		return err
	})
	if err != nil {
		return false, err
	}
	if err := connect.Sleep(ctx, outage(rng)/3); err != nil {
		return false, err
	}
	err = r.retry(ctx, "delete an ACL", func(ctx context.Context) error {
		deleted, err := r.admin.DeleteACLs(ctx, acl)
		for _, d := range deleted {
			err = errors.Join(err, d.Err)
		}
		return err
	})
	return r.denials(resource) > before, err
}

// denials counts the brokers' log lines about requests that were denied on a resource.
func (r *realBrokers) denials(resource string) (n int) {
	for node := range r.Addrs() {
		n += strings.Count(r.cluster.Log(node), "on resource = "+resource+" ")
	}
	return n
}
