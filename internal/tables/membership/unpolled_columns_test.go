package membership

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/replication"
)

// pollColumns polls s.a with these columns. A dash stands for a dropped one.
func (b *bench) pollColumns(names []string) {
	hashes := make([]string, len(names))
	for i, name := range names {
		if name != "-" {
			hashes[i] = hashColumn(name)
		}
	}
	proof := b.tables["s.a"]
	proof.Columns = strings.Join(hashes, ",")
	b.tables["s.a"] = proof
	b.Update(b.poll())
}

func (b *bench) sendColumns(commit checkpoint.LSN, names []string) {
	rel := relationOf()
	rel.Columns = nil
	for _, name := range names {
		rel.Columns = append(rel.Columns, replication.Column{Name: name, Identity: name == "id"})
	}
	txn := &replication.Transaction{CommitLSN: commit}
	b.Sent(&replication.Change{Op: replication.OpCreate, Relation: rel, Txn: txn}, commit)
}

// The table begins with the column id. A late record is older than all polls of its case.
func TestAColumnNameThatOnlyRecordsHadIsNotReusedInSilence(t *testing.T) {
	for steps, doubt := range map[string]bool{
		"record id c; poll id - c":                                 true,
		"poll id v; record id old v; poll id v -":                  true,
		"poll id v; record id old v; restart; poll id v -":         true,
		"record id c; poll id -; passed; restart; poll id - c":     true,
		"poll id -; poll id - c; restart; poll id - c; late id c":  true,
		"record id c; poll id d; poll id d c":                      true,
		"record id c; restart; poll id c":                          false,
		"poll id c; late id c":                                     false,
		"poll id - c":                                              false,
		"poll id v; record id v t; poll id v -":                    false,
		"poll id u v; record id w v; poll id w v":                  false,
		"poll id u v; record id w v; poll id u v; poll id u v -":   false,
		"record id t; poll id -; passed; record id c; poll id - c": false,
	} {
		t.Run(steps, func(t *testing.T) {
			b := newBench(t)
			b.pollColumns([]string{"id"})
			begin := b.end
			for step := range strings.SplitSeq(steps, "; ") {
				switch words := strings.Fields(step); words[0] {
				case "poll":
					b.pollColumns(words[1:])
				case "record":
					b.sendColumns(b.end, words[1:])
				case "late":
					b.sendColumns(begin, words[1:])
				case "passed":
					b.wantDue(b.end)
				case "restart":
					b.start(b.stored())
				}
			}
			if doubt {
				b.wantDue(b.end, string(stale.InDoubt))
			}
			b.wantDue(b.end)
			b.Update(b.poll())
			b.wantDue(b.end)
		})
	}
}

// A table that awaits a re-read gets no first read, so its streamed rows would be sent again.
func TestAColumnThatCameAndWentHoldsBackNoRead(t *testing.T) {
	b := newBench(t)
	b.pollColumns([]string{"id"})
	b.pollColumns([]string{"id", "-"})
	if b.AwaitsReread(1) {
		t.Error("the table awaits a re-read")
	}
}
