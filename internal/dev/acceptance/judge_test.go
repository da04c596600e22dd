package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/cdctest"
)

const testID id = "abcdefgh"

func row(table, op, key, after string, commit int) cdctest.Record {
	lsn, position := checkpoint.LSN(commit), cdctest.Position{Commit: checkpoint.LSN(commit), Snapshot: op == "r"}
	place := fmt.Sprintf(`"tx_id":1,"lsn":"%s","seq":0,"snapshot":false`, lsn)
	if op == "r" {
		place = `"tx_id":null,"lsn":null,"seq":null,"snapshot":true`
	}
	return cdctest.Record{
		Topic: testID.tableTopic(table), Key: []byte(key), Headers: map[string]string{"position": position.String()},
		Value: fmt.Appendf(nil, `{"before":null,"after":%s,"op":%q,"ts_ms":1,"source":{"connector":"walrelay",`+
			`"name":"n","db":"d","schema":"s","table":%q,"commit_lsn":"%s",%s}}`, after, op, table, lsn, place),
	}
}

func account(op string, version int) cdctest.Record {
	return row("accounts", op, `{"id":1}`, fmt.Sprintf(`{"id":1,"version":%d,"balance":0}`, version), version)
}

func event(seq int) cdctest.Record {
	n := strconv.Itoa(seq)
	return cdctest.Record{
		Topic: testID.eventTopic(), Key: []byte("1"), Value: []byte("{}"),
		Headers: map[string]string{"aggregate_seq": n, "id": "e" + n},
	}
}

func TestTheJudgeNamesEachKindOfDamage(t *testing.T) {
	want := source{rows: map[string][]string{"accounts": {"1 3 0"}}, events: []string{"1 1 e1 {}", "1 2 e2 {}"}}
	r1, u2, u3, e1, e2 := account("r", 1), account("u", 2), account("u", 3), event(1), event(2)
	entry := row("entries", "c", `{"account":1}`, `{"account":1,"version":2,"amount":5}`, 2)
	deleted := row("entries", "d", `{"account":1}`, "null", 3)
	leaked := row("entries", "c", `{"account":1}`, `{"note":"`+hiddenValue+`"}`, 2)
	moved := event(2)
	moved.Partition = 1
	for name, c := range map[string]struct {
		records   []cdctest.Record
		recovered bool
		fault     string
	}{
		"intact":            {[]cdctest.Record{r1, u2, u3, e1, e2, entry, deleted}, false, ""},
		"gap is repaired":   {[]cdctest.Record{r1, account("r", 3), e1, e2}, true, ""},
		"lost event":        {[]cdctest.Record{r1, u2, u3, e1}, false, "1 of 2 events are missing"},
		"doubled event":     {[]cdctest.Record{r1, u2, u3, e1, e2, e2}, true, "1 events are doubled"},
		"rolled back event": {[]cdctest.Record{r1, u2, u3, e1, e2, event(3)}, false, "doubled or unexpected"},
		"swapped events":    {[]cdctest.Record{r1, u2, u3, e2, e1}, true, "out of order"},
		"split key":         {[]cdctest.Record{r1, u2, u3, e1, moved}, false, "partitions 0 and 1"},
		"lost change":       {[]cdctest.Record{r1, u3, e1, e2}, false, "a change is lost"},
		"doubled change":    {[]cdctest.Record{r1, u2, u2, u3, e1, e2}, true, "repeats a change"},
		"outdated row":      {[]cdctest.Record{r1, u2, e1, e2}, true, "rows of accounts are missing"},
		"lost delete":       {[]cdctest.Record{r1, u2, u3, e1, e2, entry}, true, "rows of entries are doubled or unexpected"},
		"hidden value":      {[]cdctest.Record{r1, u2, u3, e1, e2, leaked, deleted}, false, "hidden column"},
		"nothing has come":  {nil, false, "2 of 2 events are missing"},
	} {
		records := slices.Clone(c.records)
		for i := range records {
			records[i].Offset = int64(i)
		}
		err := judge(testID, want, records, c.recovered)
		if (err == nil) != (c.fault == "") || !strings.Contains(fmt.Sprint(err), c.fault) {
			t.Errorf("%s: got %v, want %q", name, err, c.fault)
		}
	}
}

func TestAReplayMustHaveTheStreamedRecordsOfItsRange(t *testing.T) {
	live := []cdctest.Record{account("u", 1), account("u", 2), account("r", 2), account("u", 3)}
	if n, err := judgeReplay(live, []cdctest.Record{live[1], live[3]}, 2); n != 2 || err != nil {
		t.Errorf("an exact replay gives %d, %v", n, err)
	}
	for _, replayed := range [][]cdctest.Record{nil, live[3:], live} {
		if _, err := judgeReplay(live, replayed, 2); err == nil {
			t.Errorf("a replay of %d records passes", len(replayed))
		}
	}
}
