package e2e

import (
	"cmp"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// leavesOf returns "path = value" for each value of a YAML or JSON document, and for the length of each list.
func leavesOf(t *testing.T, document string) (leaves []string) {
	t.Helper()
	var walk func(path string, node any)
	walk = func(path string, node any) {
		if group, ok := node.(map[string]any); ok && len(group) > 0 {
			for key, inner := range group {
				walk(path+"/"+key, inner)
			}
			return
		}
		if list, ok := node.([]any); ok {
			for i, inner := range list {
				walk(fmt.Sprintf("%s[%d]", path, i), inner)
			}
			path, node = path+"/length", len(list)
		}
		leaves = append(leaves, fmt.Sprintf("%s = %v", path, node))
	}
	var root any
	if err := yaml.Unmarshal([]byte(document), &root); err != nil {
		t.Fatal(err)
	}
	walk("", root)
	return leaves
}

// inChangelog matches the leaves that have an upgrade step: the retired keys, and the defaults that were not safe.
var inChangelog = regexp.MustCompile(`/(defaults|old-records|added-values|limited|detached-partitions)[/ ]|` +
	`^/(snapshot/reread-limit = 1000000|snapshot/delete-limit = 0|audit/repair = false|format/oversize = dead-letter|` +
	`source/dropped-partitions/\*\.\* = keep)$`)

func wantPromisedLeaves(t *testing.T, promised, current []string) {
	t.Helper()
	if len(promised) < 100 {
		t.Errorf("the release has only %d values", len(promised))
	}
	for _, leaf := range promised {
		if !slices.Contains(current, leaf) && !inChangelog.MatchString(leaf) {
			t.Errorf("only the release has %s", leaf)
		}
	}
}

// The files of init guard the defaults.
func TestEachKeyOfTheLastReleaseKeepsItsTypeAndChoices(t *testing.T) {
	t.Parallel()
	index, promise := regexp.MustCompile(`\[\d+\]`), regexp.MustCompile(`^\S*/(type|enum) = `)
	keys := func(binary string) (leaves []string) {
		schema, err := exec.Command(binary, "config", "schema").Output()
		if err != nil {
			t.Fatal(err)
		}
		for _, leaf := range leavesOf(t, string(schema)) {
			if leaf = index.ReplaceAllString(leaf, ""); promise.MatchString(leaf) { // a new choice may stand anywhere
				leaves = append(leaves, leaf)
			}
		}
		return leaves
	}
	wantPromisedLeaves(t, keys(harness.ReleaseBinary(t, harness.LastRelease)), keys(harness.Binary(t)))
}

// whenAndWhere matches the fields and headers that differ between two transactions with the same statements.
var whenAndWhere = regexp.MustCompile(`"(__lsn|lsn|commit_lsn|tx_id|ts_[mun]s|position|version)":("[^"]*"|\d+)`)

// recordsOf returns the records of some topics as text, sorted, and without their times and positions.
func (b *releasedBank) recordsOf(topics []string) (records []string) {
	for _, topic := range topics {
		for _, r := range b.Kafka.Committed(b.t, topic) {
			text := fmt.Sprintf("%s/%d %s %s", topic, r.Partition, r.Key, r.Value)
			for _, h := range r.Headers {
				text += fmt.Sprintf(" %q:%q", h.Key, h.Value)
			}
			records = append(records, whenAndWhere.ReplaceAllString(text, "$1"))
		}
	}
	slices.Sort(records)
	return records
}

func TestEachFileOfAReleasesInitGivesTheSameSettingsAndRecords(t *testing.T) {
	t.Parallel()
	eachRelease(t, releasesSince(release090), compareFilesOfInit)
}

func compareFilesOfInit(t *testing.T, release string) {
	events := 2
	if release == release090 { // its init writes marked-inserts: skip
		events = 1
	}
	for job, wantRecords := range map[string]int{"": 4 + events, "events": events, "tables": 4, "warehouse": 3} {
		t.Run(cmp.Or(job, "both"), func(t *testing.T) {
			t.Parallel()
			const file = "walrelay.yaml"
			b := newReleasedBank(t, release)
			// Later releases write other lines for marked rows, times, a column jwt, and a warehouse's identities.
			b.asApp("TRUNCATE accounts; ALTER TABLE accounts ADD amount numeric(8, 2), ADD at timestamp, " +
				"ADD password text, ADD jwt text; GRANT SELECT ON outbox TO " + b.Role)
			event := "INSERT INTO outbox VALUES (%d, '" + b.Name + "', '1', 1, 'paid', '{}', '2020-01-01', %s);"
			b.PG.Exec(fmt.Sprintf(event, 1, "now()")) // init sees that the marks are in use
			b.setUp(job, file, nil)
			wantPromisedLeaves(t, leavesOf(t, b.shWith(b.old, 0, "walrelay config print")),
				leavesOf(t, b.sh(0, "walrelay config print")))

			name := b.Name
			if job != "" {
				name += "-" + job
			}
			deliver := func(binary string) []string {
				b.PG.Exec(`INSERT INTO accounts VALUES (1, 1, 1.5, '2020-01-01 12:00', 'p', 'j');
UPDATE accounts SET n = 2; DELETE FROM accounts; DELETE FROM outbox WHERE id > 1;` +
					fmt.Sprintf(event, 2, "NULL") + fmt.Sprintf(event, 3, "now()"))
				b.catchUpWith(binary, file)
				return b.recordsOf([]string{b.topic(), name + ".public.accounts"})
			}
			released := deliver(b.old)
			if len(released) != wantRecords {
				t.Fatalf("the release has sent %d records, want %d: %q", len(released), wantRecords, released)
			}
			if release != release090 { // the upgrade step for an application that inserts marked rows
				b.sh(0, `sed -i 's/^  - table: .*outbox.*/&\n    marked-inserts: send/' `+file)
			}
			b.sh(0, "walrelay check")
			want := slices.Sorted(slices.Values(slices.Repeat(released, 2)))
			if got := deliver(b.current); !slices.Equal(got, want) {
				t.Errorf("after the same statements, the records are\n%q\nwant each of these twice:\n%q", got, released)
			}
		})
	}
}
