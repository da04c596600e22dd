package main

import (
	"encoding/json"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/config"
)

// everyKey is a number of worlds that have every key that is drawn at all.
const everyKey = 400

// layoutOf gives three of ten worlds one of teamLayouts, as a run does by default.
func layoutOf(seed uint64) string {
	if layouts := teamLayouts(); seed%10 < uint64(len(layouts)) {
		return layouts[seed%10]
	}
	return ""
}

// drawnConfigs returns the files of the first worlds.
func drawnConfigs(t *testing.T, worlds uint64) (files [][]byte) {
	t.Helper()
	for seed := range worlds {
		p := drawPlan(spec{Seed: seed, Postgres: 18, Kafka: fakeKafka, Restricted: seed%8 == 7, Layout: layoutOf(seed)}, "shop")
		p.connect("127.0.0.1:1", "127.0.0.1:2", []string{"127.0.0.1:1"}, "http://127.0.0.1:1")
		file, err := json.Marshal(p.config)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	return files
}

//test:slow
func TestEveryDrawnConfigurationIsValid(t *testing.T) {
	worlds := uint64(3000) // enough for rare pairs of keys
	if testing.Short() {
		worlds = everyKey
	}
	for seed, file := range drawnConfigs(t, worlds) {
		if _, err := config.Parse(file, os.LookupEnv, os.ReadFile); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

func TestASeedGivesOneWorld(t *testing.T) {
	if !reflect.DeepEqual(drawnConfigs(t, everyKey), drawnConfigs(t, everyKey)) {
		t.Error("the same seeds gave other configurations")
	}
}

// markKeys adds the keys of a JSON Schema to drawn, with true for those that value has.
func markKeys(drawn map[string]bool, path string, schema, value any) {
	node, _ := schema.(section)
	members, _ := value.(section)
	if properties, ok := node["properties"].(section); ok && !strings.Contains(path, ".mask") {
		for name, property := range properties {
			key := strings.TrimPrefix(path+"."+name, ".")
			drawn[key] = drawn[key] || members[name] != nil
			markKeys(drawn, key, property, members[name])
		}
	}
	list, _ := value.([]any)
	for _, element := range append(list, nil) {
		if items := node["items"]; items != nil {
			markKeys(drawn, path+"[]", items, element)
		}
	}
	if others, ok := node["additionalProperties"].(section); ok {
		markKeys(drawn, path+".*", others, nil)
		for _, member := range members {
			markKeys(drawn, path+".*", others, member)
		}
	}
}

func TestEveryKeyIsDrawnOrListed(t *testing.T) {
	var schema any
	if err := json.Unmarshal(config.Schema(), &schema); err != nil {
		t.Fatal(err)
	}
	drawn := map[string]bool{}
	for _, file := range drawnConfigs(t, everyKey) {
		var value any
		if err := json.Unmarshal(file, &value); err != nil {
			t.Fatal(err)
		}
		markKeys(drawn, "", schema, value)
	}
	text, err := os.ReadFile("keys.txt")
	if err != nil {
		t.Fatal(err)
	}
	var listed []string
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) == 0 || fields[0] == "#" {
			continue
		}
		if _, known := drawn[fields[0]]; !known || len(fields) == 1 {
			t.Errorf("keys.txt: %s is no key, or has no reason", fields[0])
		}
		listed = append(listed, fields[0])
	}
	for key, isDrawn := range drawn {
		if !isDrawn && !slices.ContainsFunc(listed, func(l string) bool {
			return key == l || strings.HasPrefix(key, l+".") || strings.HasPrefix(key, l+"[]")
		}) {
			t.Errorf("no world sets %s: draw it in plan.go, or say in keys.txt why it does not matter", key)
		}
	}
}

func TestEveryKindOfFaultIsDrawnOftenInALongRun(t *testing.T) {
	onFake, drawn := balanced(new(rig).faults()), map[string]int{}
	onReal := balanced((&rig{cluster: &sharedCluster{brokers: &realBrokers{nodes: 3, isolated: true}}}).faults())
	for seed := range uint64(300) {
		s := spec{Seed: 1000 + seed, Postgres: 14 + int(seed%5), Kafka: fakeKafka, Layout: layoutOf(seed / 5)}
		p, faults := drawPlan(s, "w"), onFake
		if seed < 40 {
			faults = onReal
		}
		for _, a := range drawActions(p, 1000+seed, faults, 40) {
			drawn[a.Fault]++
		}
		if p.damageable() {
			drawn[damageFault]++
		}
	}
	for _, f := range slices.Concat(onFake, onReal, []fault{{name: damageFault}}) {
		// A fault must strike 30 times, and not every one that is drawn strikes.
		if least := 45; drawn[f.name] < least {
			t.Errorf("%s is drawn %d times in 300 worlds, want %d", f.name, drawn[f.name], least)
		}
	}
}

func TestWorldsWithOutboxesHaveTheDefaultsOrDeclineThem(t *testing.T) {
	c := &campaign{options: options{outboxes: true, majors: []int{18}, kafka: fakeKafka}}
	sets := map[bool]int{}
	for seed := range uint64(40) {
		p := drawPlan(c.drawFrom(seed, nil), "w")
		if sets[p.declines]++; p.outbox == nil {
			t.Errorf("the world from seed %d on has no outbox", seed)
		}
	}
	if min(sets[false], sets[true]) < 10 {
		t.Errorf("worlds by whether they decline the defaults: %v", sets)
	}
}

func TestEachWorldOfLostSlotsLosesTwoAfterItsUpgrade(t *testing.T) {
	c := &campaign{options: options{lostSlots: true, faults: 3, majors: []int{18}, kafka: fakeKafka}}
	others := append(processFaults(), fault{name: upgradeFault, fits: upgradable})
	isLoss := func(a action) bool { return strings.HasPrefix(a.Fault, "slot-") }
	for seed := range uint64(60) {
		actions := c.drawFrom(seed, others).Actions
		actions = actions[1+slices.IndexFunc(actions, func(a action) bool { return a.Fault == upgradeFault }):]
		if losses := slices.DeleteFunc(actions, func(a action) bool { return !isLoss(a) }); len(losses) != 2 {
			t.Errorf("the world from seed %d on loses its slot by %v", seed, losses)
		}
	}
}

func TestEveryLayoutLosesItsSlot(t *testing.T) {
	c := &campaign{options: options{
		lostSlots: true, outboxes: true, layouts: 30, layout: strings.Join(teamLayouts(), ","), majors: []int{18}, kafka: fakeKafka,
	}}
	lost := map[int]bool{}
	for seed := range uint64(200) {
		s := c.drawFrom(seed, nil)
		if o := drawPlan(s, "w").outbox; len(s.Actions) > 0 && o.pending == "" { // no mark shows what is unsent
			lost[o.layout] = true
		}
	}
	for layout := range pooledIDs + 1 {
		if !lost[layout] {
			t.Errorf("no outbox of layout %d loses its slot while it keeps its rows", layout)
		}
	}
}

func TestOnlyAWarningAboutTheOutboxForewarns(t *testing.T) {
	const id = "lost-slot-no-time"
	for f, want := range map[checkFinding]bool{
		{id, "warning", "outbox app.outbox could"}:                   true,
		{id, "ok", "outbox app.outbox could"}:                        false,
		{id, "warning", "outbox later.events1 could"}:                false,
		{"lost-slot-no-order", "warning", "outbox app.outbox could"}: false,
	} {
		if got := (findings{f}).has(id, "app.outbox", true); got != want {
			t.Errorf("%v: got %t, want %t", f, got, want)
		}
	}
}

func TestChangesOfKafkaLeaveTheOtherDrawsAlone(t *testing.T) {
	plain := &campaign{options: options{faults: 10, lostSlots: true, majors: []int{18}, kafka: fakeKafka}}
	changed := &campaign{options: plain.options}
	changed.changes = kafkaChanges()
	faults, added := new(rig).faults(), map[string]int{}
	for seed := range uint64(60) {
		others := slices.DeleteFunc(changed.draw(seed, faults).Actions, func(a action) bool {
			isChange := slices.ContainsFunc(changed.changes, func(f fault) bool { return f.name == a.Fault })
			if isChange {
				added[a.Fault]++
			}
			return isChange
		})
		if want := plain.draw(seed, faults).Actions; !slices.Equal(others, want) {
			t.Errorf("seed %d has the other actions %v, want %v", seed, others, want)
		}
	}
	for _, f := range changed.changes {
		if added[f.name] < 10 {
			t.Errorf("%s fits %d of 60 worlds", f.name, added[f.name])
		}
	}
}

// The audit rightly reports the unsent rows of an outbox whose entry asks for them.
func TestAnEntryAgreesIfItsExistingRowsAreNotOwed(t *testing.T) {
	tenants := 0
	for seed := range uint64(60) {
		p := drawPlan(spec{Seed: seed, Postgres: 18, Kafka: fakeKafka, Layout: tenantLayout}, "w")
		if !p.skipsPendingRows() {
			continue
		}
		tenants++
		for _, entry := range p.config["outbox"].([]section) {
			if entry["table"] != nil && entry["snapshot"] != "none" {
				t.Errorf("seed %d has snapshot.mode: never, and the entry %v", seed, entry)
			}
		}
	}
	if tenants == 0 {
		t.Error("no world has snapshot.mode: never")
	}
}
