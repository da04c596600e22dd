package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/relay"
)

// BenchmarkIdleTopics measures the CPU time of a whole connector that has written 10,000 topics, and now only watches
// them. Kafka is in another process. docs/performance.md has the command.
func BenchmarkIdleTopics(b *testing.B) {
	b.Setenv("GOGC", "") // as in production; see childGC
	const (
		topics = 10000
		period = 200 * time.Second // two rounds of the watch
	)
	b.Setenv(relay.SpeedupEnv, "1")
	pg, cluster := harness.Postgres(b), harness.Kafka(b, harness.OwnKafka())
	name, admin := cluster.Unique(), kadm.NewClient(cluster.Client(b))
	config := yamlMap{
		"name": name, "source": yamlMap{"dsn": pg.DSN()}, "kafka": yamlMap{"brokers": cluster.Brokers()},
		"admin": yamlMap{"listen": "127.0.0.1:0"}, "topics": yamlMap{"max-outbox-topics": 100 * topics},
		"outbox": []yamlMap{{"table": "public.outbox", "topic": name + ".{event_type}"}}, "audit": yamlMap{"enabled": false},
	}
	for from := 0; from < topics; from += 500 {
		var names []string
		for i := range 500 {
			names = append(names, fmt.Sprint(name, ".", from+i))
		}
		if created, err := admin.CreateTopics(b.Context(), 6, 1, nil, names...); err != nil || created.Error() != nil {
			b.Fatal(err, created.Error())
		}
	}
	pg.Exec(riskOutbox)
	pg.Exec(fmt.Sprintf("INSERT INTO outbox (aggregate_id, event_type) SELECT 'a', generate_series(0, %d)", topics-1))
	config["outbox"].([]yamlMap)[0]["snapshot"] = "all"
	if code := harness.Start(b, config, "run", "--until-caught-up").Wait(10 * time.Minute); code != 0 {
		b.Fatalf("exit code %d", code)
	}
	p := harness.Start(b, config)
	p.WaitLog(5*time.Minute, exactMessage(logmsg.Streaming))
	if n := len(cluster.Committed(b, fmt.Sprint(name, ".", topics-1))); n != 1 {
		b.Fatalf("the last topic has %d events", n)
	}
	cpu := func() float64 { return p.Admin().Metrics()["process_cpu_seconds_total"] }
	before := cpu()
	for b.Loop() {
		<-time.After(period)
	}
	b.ReportMetric(100*(cpu()-before)/b.Elapsed().Seconds(), "%core")
}
