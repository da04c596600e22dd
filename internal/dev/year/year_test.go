//go:build year

package year

import (
	_ "embed"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/dev/hosting"
)

var (
	seed         = flag.Uint64("seed", 1, "decides the order of the months, and the load")
	transactions = flag.Int("transactions", 700, "of the application in each month, at 20 per second")
	week         = flag.Duration("week", 30*time.Second, "how long Kafka's and walrelay's week lasts")
	smallest     = flag.Bool("smallest", false, "send tables and events with one file of only the required keys")
	patience     = flag.Duration("patience", harness.DefaultTimeout, "how long walrelay may take to settle or to warn")

	//go:embed testdata/schema.sql
	schema string
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// eventually reports whether the condition became true within the patience. The year goes on if it did not.
func eventually(condition func() bool) bool {
	tick := time.NewTicker(time.Second / 2)
	defer tick.Stop()
	for end := time.Now().Add(*patience); !condition(); <-tick.C {
		if time.Now().After(end) {
			return false
		}
	}
	return true
}

// shop is a team's database, Kafka, application and connectors.
type shop struct {
	*harness.World
	t         *testing.T
	kafka     *kadm.Client
	report    *report
	app       *application
	relay     *connector // for tables
	events    *connector
	warehouse *connector
	erased    time.Time // when the customer was deleted
	consumer  *consumer // reads all year
	newest    int       // partition of visits
	keptFrom  int       // its oldest partition
}

func TestTheFileOfInitIsRightForAYear(t *testing.T) {
	if !harness.KafkaIsReal() {
		t.Fatal(`retention and compaction need real Kafka: run "make year"`)
	}
	s := openShop(t)
	plan := months()
	later := plan[1:]
	rand.New(rand.NewPCG(*seed, 0)).Shuffle(len(later), func(i, j int) { later[i], later[j] = later[j], later[i] })
	for _, m := range plan {
		s.report.begin(m.name)
		s.app.change(func(l *load) { l.day = s.newest })
		s.app.resume()
		s.newest++
		s.SQL(fmt.Sprintf("CALL add_day(%d);", s.newest)) // a day ahead, as pg_partman does
		s.app.await(*transactions / 2)
		for _, happen := range m.steps {
			happen(s)
		}
		s.judgeErasure()
		s.app.await(*transactions / 2)
		s.app.pause()
		s.judge()
	}
	end := time.Now()
	s.proveAudit(s.relay, end)
	s.proveAudit(s.warehouse, end)
	if s.keepsAddress() {
		t.Error("Kafka has the erased address at the end of the year")
	}
}

func openShop(t *testing.T) *shop {
	s := &shop{t: t, newest: 2, World: harness.RestrictedWith(t, harness.Postgres(t), agingBroker()...)}
	s.PG.Exec("ALTER ROLE " + s.Role + " CONNECTION LIMIT 24") // eight for each connector
	s.SetQuotas(hosting.Quotas{})
	s.kafka = kadm.NewClient(s.Kafka.Client(t))
	s.SQL(schema)
	s.report = newReport(t)
	s.consumer = follow(t, s.World, s.report)
	if *smallest {
		s.SQL("ALTER TABLE products_tags REPLICA IDENTITY FULL;") // it has no key, for which init writes a line
		s.relay = smallestConnector(t, s.World, s.report)
		s.events = s.relay
		s.relay.expect("password_hash")
	} else {
		s.relay = initConnector(t, s.World, s.report, "tables", s.Name)
		s.events = initConnector(t, s.World, s.report, "events", s.Name+"-events")
	}
	s.warehouse = initConnector(t, s.World, s.report, "warehouse", s.Name+warehouseSuffix)
	all := slices.Compact([]*connector{s.relay, s.events, s.warehouse})
	if *seed%2 == 0 {
		slices.Reverse(all)
	}
	setUp(s.World, all)
	s.app = startApplication(t, s.AdminDSN(), s.plainTables())
	return s
}

// plainTables returns the tables whose key is the column id, in the order of their creation.
func (s *shop) plainTables() (names []string) {
	for _, row := range s.PG.Query(`SELECT relname FROM pg_class WHERE relnamespace = 'public'::regnamespace
		AND relkind = 'r' AND relname !~ '^(visits|outbox|products_tags)' ORDER BY oid`) {
		names = append(names, row[0])
	}
	return names
}

func (s *shop) topic(table string) string { return s.Name + ".public." + table }
