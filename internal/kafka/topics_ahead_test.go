package kafka

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/outbox"
)

func TestAFailedLookAheadHidesNoDeletedTopic(t *testing.T) {
	recreated := fmt.Sprint("x.", lookAheadAfter)
	for _, fault := range []kfake.Fault{
		{Keys: []kmsg.Key{kmsg.ListOffsets}, Topic: recreated},
		{Keys: []kmsg.Key{kmsg.DescribeConfigs}, Resource: recreated},
	} {
		t.Run(fault.Keys[0].Name(), func(t *testing.T) {
			cl, cluster := fakeKafka(t)
			var names []string
			for i := range lookAheadAfter + 1 {
				names = append(names, fmt.Sprint("x.", i))
			}
			if _, err := kadm.NewClient(cl).CreateTopics(t.Context(), 1, 1, nil, names...); err != nil {
				t.Fatal(err)
			}
			o := router.Options{Outbox: []outbox.Options{{Topic: "x.{type}"}}}
			e := NewEventTopics(NewTopics(cl), TopicSpec{}, o, names, zerolog.Nop())

			fault.Count, fault.Err = -1, kerr.TopicAuthorizationFailed
			denial := cluster.Fault(fault)

			for _, name := range names[:lookAheadAfter] {
				if err := e.Ensure(t.Context(), name, &o.Outbox[0]); err != nil {
					t.Fatalf("a denial for another topic stops %s: %v", name, err)
				}
			}
			if denial.Hits() == 0 {
				t.Fatal("nothing was looked up ahead")
			}
			denial.Remove()

			if deleted, err := e.WasDeleted(t.Context(), recreated); err != nil || !deleted {
				t.Errorf("%s has lost its records, but WasDeleted returns %t, %v", recreated, deleted, err)
			}
		})
	}
}

func TestTheTopicsOfATemplateAreLookedUpTogether(t *testing.T) {
	for _, template := range []string{"x.{type}", "{type}"} {
		t.Run(template, func(t *testing.T) {
			cl, cluster := fakeKafka(t)
			admin := kadm.NewClient(cl)
			var names []string
			for i := range 3 * lookAheadAfter {
				names = append(names, fmt.Sprint("x.", i))
			}
			limit := map[string]*string{"max.message.bytes": kadm.StringPtr("5000")}
			if _, err := admin.CreateTopics(t.Context(), 2, 1, limit, names...); err != nil {
				t.Fatal(err)
			}
			intact, late := names[2*lookAheadAfter], names[len(names)-1]
			if err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: intact}).FirstErr(); err != nil {
				t.Fatal(err)
			}
			var described atomic.Int64
			cluster.ControlKey(kmsg.DescribeConfigs.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
				described.Add(1)
				return nil, nil, false
			})
			catalog, now := NewTopics(cl), time.Now()
			catalog.now = func() time.Time { return now }
			o := router.Options{Outbox: []outbox.Options{{Topic: template}}}
			e := NewEventTopics(catalog, TopicSpec{}, o, names, zerolog.Nop())

			for _, name := range names[:len(names)-1] {
				if catalog.Lookup(name) != nil {
					t.Errorf("%s is in use before its first event", name)
				}
				if deleted, err := e.WasDeleted(t.Context(), name); err != nil || deleted == (name == intact) {
					t.Errorf("%s was deleted: %t, %v; only %s has its records", name, deleted, err, intact)
				}
				if err := e.Ensure(t.Context(), name, &o.Outbox[0]); err != nil {
					t.Fatal(err)
				}
				if got := catalog.Lookup(name); got.Partitions != 2 || got.MaxMessageBytes != 5000 {
					t.Errorf("%s has %d partitions and a limit of %d", name, got.Partitions, got.MaxMessageBytes)
				}
			}
			if got := described.Load(); got != lookAheadAfter+1 {
				t.Errorf("%d requests for configurations, want %d", got, lookAheadAfter+1)
			}

			if _, err := admin.DeleteTopic(t.Context(), late); err != nil {
				t.Fatal(err)
			}
			now = now.Add(maxDescriptionAge + time.Second)
			if err := e.Ensure(t.Context(), late, &o.Outbox[0]); err == nil {
				t.Error("an old lookup hides that the topic is gone")
			}
		})
	}
}
