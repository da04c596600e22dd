package gapstate

import (
	"fmt"
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/outbox"
)

func withTopics(templates ...string) router.Options {
	o := router.Options{Prefix: "shop", DeadLetterTopic: "shop.dlq"}
	o.TableTopic = func(schema, table string) string { return "shop." + schema + "." + table }
	for i, template := range templates {
		o.Outbox = append(o.Outbox, outbox.Options{Schema: "public", Table: fmt.Sprint("outbox", i), Topic: template})
	}
	return o
}

func TestOnlyAChangeOfTopicsCountsAsRerouting(t *testing.T) {
	const byType, byAggregate = "outbox.event.{event_type}", "outbox.event.{aggregate_type}"
	otherPrefix, otherKey := withTopics("{prefix}.events"), withTopics(byType)
	otherPrefix.Prefix, otherKey.Outbox[0].Key = "store", "{id}"
	withColumn := func(field string) router.Options {
		o := withTopics(byType)
		o.Outbox[0].Columns = map[string]string{field: "other"}
		return o
	}
	for name, c := range map[string]struct {
		before, after router.Options
		want          bool
	}{
		"another key":        {withTopics(byType), otherKey, false},
		"an added outbox":    {withTopics(byType), withTopics(byType, "{prefix}.events"), false},
		"a route taken over": {withTopics(byType), withTopics("{prefix}.events", byType), true},
		"another payload":    {withTopics(byType), withColumn("payload"), false},
		"another type":       {withTopics(byType), withColumn("type"), true},
		"the same name":      {withTopics("{prefix}.events"), withTopics("shop.events"), false},
		"another template":   {withTopics(byType), withTopics(byAggregate), true},
		"another prefix":     {withTopics("{prefix}.events"), otherPrefix, true},
		"one of two alike":   {withTopics(byType, byType), withTopics(byType, "{prefix}.events"), true},
		"to an older topic":  {withTopics("a", "b"), withTopics("a", "a"), true},
	} {
		var s State
		for i, o := range []router.Options{c.before, c.after, c.after} {
			s.UseRoutes(checkpoint.Checkpoint{}, o, time.Unix(int64(i), 0))
			s.UseEntries(o, time.Unix(int64(i), 0), i == 0)
		}
		if s.Rerouted.IsZero() == c.want || c.want && s.Rerouted.Unix() != 1 {
			t.Errorf("%s: rerouted at %s, want %t", name, s.Rerouted, c.want)
		}
	}
}

func TestTheTopicsShowWhetherAnOlderReleaseHadOtherRoutes(t *testing.T) {
	cp := checkpoint.Checkpoint{
		Partitions: map[string]int32{"outbox.event.paid": 1, "shop.dlq": 1, "shop.public.dropped": 1},
		Members:    map[string]checkpoint.Member{"public.dropped": {}, "public.outbox": {Outbox: true}},
	}
	for _, c := range []struct {
		templates []string
		want      bool
	}{
		{[]string{"outbox.event.{event_type}"}, false},
		{[]string{""}, false},
		{nil, false},
		{[]string{"{prefix}.events"}, true},
		{[]string{"{prefix}.events", "outbox.event.{aggregate_type}"}, true},
	} {
		var s State
		if s.UseRoutes(cp, withTopics(c.templates...), time.Now()); s.Rerouted.IsZero() == c.want {
			t.Errorf("%q: rerouted at %s, want %t", c.templates, s.Rerouted, c.want)
		}
	}
}
