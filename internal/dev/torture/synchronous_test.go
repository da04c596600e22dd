package main

import (
	"slices"
	"strings"
	"testing"
)

func TestACommitIsOverdueOnlyAfterTheStandbyHasFlushedIt(t *testing.T) {
	var waits commitWaits
	sample := func(times int, commit, end, flushed string) (overdue string) {
		for range times {
			var err error
			if waits, overdue, err = waits.next([][]string{{commit, end, flushed}}); err != nil {
				t.Fatal(err)
			}
		}
		return overdue
	}
	if sample(10*overdueSamples, "a", "0/20", "0/10") != "" {
		t.Error("a commit that the standby lacks is overdue")
	}
	if sample(overdueSamples, "a", "0/90", "0/20") != "" || sample(overdueSamples, "b", "0/20", "0/20") != "" {
		t.Error("a commit is overdue too early")
	}
	if sample(1, "b", "0/90", "0/20") != "b" {
		t.Error("later WAL, which the standby lacks, excuses a commit")
	}
}

func TestEachSynchronousWorldGetsEachFaultOfItsStandby(t *testing.T) {
	c := &campaign{options: options{synchronous: true, faults: 10, majors: []int{18}, kafka: fakeKafka}}
	faults, names := new(rig).faults(), map[string]bool{}
	for seed := range uint64(40) {
		s := c.drawFrom(seed, faults)
		names[s.Synchronous] = true
		own := slices.DeleteFunc(s.Actions, func(a action) bool { return !strings.HasPrefix(a.Fault, "sync-standby-") })
		if len(own) != len(synchronousFaults()) {
			t.Errorf("the world from seed %d on has %v", seed, own)
		}
	}
	if !names[standbyName] || !names["*"] || names[""] {
		t.Errorf("synchronous_standby_names has the values %v", names)
	}
}
