package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/command/replay"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// clock is the server's time now, as --from-time takes it.
func (c *scenario) clock() string {
	c.t.Helper()
	return c.pg.Value(`SELECT to_char(clock_timestamp() AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"')`)
}

func TestReplayTakesTimesAsItsBounds(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.start()
	var times, ends [6]string // taken between the commits of rows i and i+1
	for i := 1; i <= 5; i++ {
		c.pg.Exec("INSERT INTO t VALUES ($1)", i)
		times[i], ends[i] = c.clock(), c.walEnd().String()
	}
	c.waitDelivered()
	c.kafka.WaitCommitted(t, c.name+".public.t", 5)
	keys := func(from, to int) (keys []string) {
		for i := from; i <= to; i++ {
			keys = append(keys, fmt.Sprintf(`{"id":%d}`, i))
		}
		return keys
	}
	// Both bounds are inclusive, to the microsecond.
	third := c.mustReplay("--from-time", times[2], "--to-time", times[3], "--table", "public.t", "--dry-run")
	if len(third.Topics) != 1 || third.Records != 1 || third.Topics[0].FirstTime == nil {
		t.Fatalf("between row 2 and row 4: %+v", third)
	}
	exact := *third.Topics[0].FirstTime
	if stamp := exact.UTC().Format("2006-01-02T15:04:05.000000Z"); stamp < times[2] || stamp > times[3] {
		t.Errorf("row 3 was committed at %s, between %s and %s", stamp, times[2], times[3])
	}
	at := func(d time.Duration) string { return exact.Add(d).UTC().Format(time.RFC3339Nano) }
	for i, tt := range []struct {
		args []string
		want []string
	}{
		{[]string{"--from-time", times[2]}, keys(3, 5)},
		{[]string{"--from-time", times[1], "--to-time", times[4]}, keys(2, 4)},
		{[]string{"--from-time", times[1], "--to-time", "2999-01-01T00:00:00+02:00"}, keys(2, 5)},
		{[]string{"--from-time", at(0), "--to-time", at(0)}, keys(3, 3)},
		{[]string{"--from-time", at(time.Microsecond)}, keys(4, 5)},
		{[]string{"--from-time", times[1], "--to-time", at(-time.Microsecond)}, keys(2, 2)},
		{[]string{"--from-time", times[5]}, nil},
		{[]string{"--from-lsn", third.Topics[0].FirstLSN, "--to-time", times[4]}, keys(3, 4)},
		{[]string{"--from-lsn", third.Topics[0].FirstLSN, "--to-time", times[2]}, nil}, // nothing was committed between
		{[]string{"--from-time", times[3], "--to-lsn", ends[3]}, nil},                  // and here
	} {
		prefix := fmt.Sprintf("%stime%d", c.name, i)
		args := append(tt.args, "--topic-prefix", prefix, "--table", "public.t")
		dry := c.mustReplay(append(args, "--dry-run")...)
		done := c.mustReplay(args...)
		if dry.Records != int64(len(tt.want)) || done.Records != dry.Records {
			t.Errorf("%v: the dry run counts %d, the replay %d, want %d", tt.args, dry.Records, done.Records, len(tt.want))
		}
		if len(tt.want) > 0 {
			if got := replayKeys(c.kafka.WaitCommitted(t, prefix+".public.t", len(tt.want))); !slices.Equal(got, tt.want) {
				t.Errorf("%v: replayed %v, want %v", tt.args, got, tt.want)
			}
		}
	}
	for _, tt := range []struct {
		args []string
		code int
		says string
	}{
		{[]string{"--from-time", "2001-01-01T00:00:00Z"}, 4, "the oldest LSN available is"},
		{[]string{"--from-time", times[3], "--to-time", times[2]}, 2, "ends before it begins"},
		{[]string{"--from-lsn", third.Topics[0].FirstLSN, "--to-time", times[1]}, 2, "is before --from-lsn"},
		{[]string{"--from-time", times[3], "--to-lsn", ends[2]}, 2, "is before --from-time"},
		{[]string{"--from-time", "2999-01-01T00:00:00Z", "--to-lsn", ends[2]}, 2, "is before --from-time"},
		{[]string{"--from-time", "yesterday"}, 2, "is not a time"},
		{[]string{"--from-time", times[1], "--from-lsn", "0/1"}, 2, "from-time"},
		{nil, 2, "from-time"},
	} {
		if code, _, stderr := c.command(append([]string{"replay"}, tt.args...)...); code != tt.code || !strings.Contains(stderr, tt.says) {
			t.Errorf("%v: exit code %d, want %d and %q: %s", tt.args, code, tt.code, tt.says, stderr)
		}
	}
	c.expectNoWarnings()
}

// Earlier releases could replay the WAL into the live topics. The checkpoint is that of such a replay, half way.
//
//test:extended
func TestAnInterruptedReplayIntoLiveTopicsIsCleanedAndNotResumed(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.start()
	from := c.walEnd()
	c.pg.Exec("INSERT INTO t VALUES (1)")
	middle := c.walEnd()
	c.pg.Exec("INSERT INTO t VALUES (2)")
	c.waitDelivered()
	const id = "20261201-091500-k3xq7a"
	live, own, source := c.name+".public.t", replay.CheckpointTopic(c.checkpointTopic(), id), c.checkpoint().Source
	c.kafka.CreateTopic(t, own, 1, "cleanup.policy", "compact")
	state := fmt.Sprintf(`{"version":"1.14","partitions":{%q:%d}}`, live, c.checkpoint().Partitions[live])
	position := fmt.Sprintf(`{"version":"1.14","lsn":"%s","commit_lsn":"%s","state":0,`+
		`"source":{"system_id":"%v","database":%q,"timeline":%d},`+
		`"replay":{"from":"%s","to":"%s","asked":"--from-lsn %[6]s --in-place"}}`,
		middle, middle-1, source.SystemID, source.Database, source.Timeline, from, c.walEnd())
	err := c.kafka.Client(t).ProduceSync(t.Context(),
		&kgo.Record{Topic: own, Key: []byte("state"), Value: []byte(state)},
		&kgo.Record{Topic: own, Key: []byte("position"), Value: []byte(position)}).FirstErr()
	if err != nil {
		t.Fatal(err)
	}

	resume, clean := "replay --resume "+id+" --from-lsn "+from.String(), "--clean "+id
	for _, prefix := range []string{"", " --topic-prefix " + c.name} {
		c.expectOutput(resume+prefix, 4, "cannot be resumed", clean)
	}
	c.expectOutput("replay --from-lsn "+from.String()+" --topic-prefix "+c.name, 4, "is used by the live connector")
	c.expectOutput("replay --yes "+clean, 0, "deleted "+own+"\n", "kept "+live)
	if n := len(c.kafka.WaitCommitted(t, live, 2)); n != 2 {
		t.Errorf("the live topic has %d records, want 2", n)
	}
	c.expectNoWarnings()
}

// commandWithInput runs a command with an answer on its standard input.
func (c *scenario) commandWithInput(text string, args ...string) (code int, stdout, stderr string) {
	c.t.Helper()
	p := harness.StartProgram(c.t, "sh", nil, slices.Concat([]string{"-c", `echo ` + text + ` | "$0" "$@"`, harness.Binary(c.t)}, args, []string{"-c", c.configFile()})...)
	code = p.Wait(2 * harness.DefaultTimeout)
	return code, p.Stdout(), p.Stderr()
}
