package e2e

import (
	"regexp"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/kafka/fold"
)

func TestAReplayWithoutAnEndDoesNotCrossARepair(t *testing.T) {
	t.Parallel()
	s := startTableShop(t)
	s.running.Kill()
	s.config = s.file("tables: [public.orders, public.refunds]")
	s.SetUp(s.config)
	s.start()
	s.awaitRecords("refunds", 1)
	s.shows(`"oldest_lsn"`, true)
	replay := "replay --dry-run --from-lsn " + s.PG.Value("SELECT pg_current_wal_insert_lsn()::text")
	s.Kafka.CreateTopic(t, "replay."+s.Name+".t.public.orders", 1)
	s.Kafka.CreateTopic(t, "replay."+s.Name+".t.public.refunds", 1)
	replay += " --topic-prefix replay." + s.Name + ".t"
	s.SQL("INSERT INTO refunds VALUES (2), (3); UPDATE orders SET note = 'euros'")
	s.SQL("ALTER TABLE orders ALTER note TYPE varchar(9) USING 'cents'")
	s.awaitRecords("orders", 3)

	p := harness.Start(t, s.config, strings.Fields(replay)...)
	code, refused := p.Wait(longTimeout), p.Stderr()
	if code != 4 || !strings.Contains(refused, "for public.orders\n") {
		t.Fatalf("exit code %d, want a refusal for one table:\n%s", code, refused)
	}
	refunds := s.Kafka.Committed(t, s.Name+".public.refunds")
	s.command(0, replay+" --table refunds", "last position is "+string(fold.Header(refunds[2], "position")))
	s.command(0, replay+" "+regexp.MustCompile(`--to-lsn \S+`).FindString(refused), "would deliver 3 records",
		"run afterwards: walrelay snapshot")
	advised := regexp.MustCompile(`walrelay (snapshot) -c \S+( --table .*)`).FindStringSubmatch(refused)
	if advised == nil {
		t.Fatalf("no snapshot is advised:\n%s", refused)
	}
	s.command(0, strings.Join(advised[1:], ""))
	s.awaitRecords("orders", 4)
}
