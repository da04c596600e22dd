package main

import (
	"encoding/json"
	"slices"
	"strings"
)

// upgradeFault names the action that replaces the last release with the binary under test. A world that has it begins
// with that release.
const upgradeFault = "upgrade"

// laterKeys returns the keys that the file gets with the upgrade. A drawn key that the last release does not know must
// be among them. Half of the worlds also get their defaults then, and a read that has begun ends under other settings.
func laterKeys(seed uint64) []string {
	unknown := []string{"outbox.marked-inserts", "source.on-lost-slot"}
	if seed%2 == 0 {
		return unknown
	}
	return append(unknown, "dead-letter.events", "topics.compact-after",
		"snapshot.delete-limit", "snapshot.dsn", "snapshot.order", "snapshot.priority")
}

// upgradable reports whether a world may begin with the last release, which sends pooled ids out of order.
func upgradable(p *plan) bool {
	return streams(p) && p.restricted == nil && p.layout == "" && !fillsLate(p)
}

// withUpgrade puts an upgrade among the first actions. Only faults of delivery stay before it, because the release has
// faults in its repairs that are corrected since.
func withUpgrade(d dice, actions []action, faults []fault) []action {
	var before, after []action
	for _, a := range actions {
		early := slices.ContainsFunc(faults, func(f fault) bool { return f.name == a.Fault && f.early })
		if early && len(before) < len(actions)/5 {
			before = append(before, a)
		} else {
			after = append(after, a)
		}
	}
	return slices.Concat(before, []action{{upgradeFault, uint64(d.Uint32())}}, after)
}

// upgrade happens while the release has work left: a read, or a backlog.
func upgrade(w *world, d dice) bool {
	if w.catchUp(); d.chance(50) {
		requestSnapshot(w, d)
	}
	if w.order(40); d.chance(50) {
		terminate(w, d)
	}
	w.killAll()
	w.released = false
	w.writeConfig()
	return w.catchUp()
}

// withoutLaterKeys returns the configuration file of the last release.
func withoutLaterKeys(text []byte, seed uint64) ([]byte, error) {
	var config section
	if err := json.Unmarshal(text, &config); err != nil {
		return nil, err
	}
	if seed%2 == 0 {
		config["defaults"] = 2
	}
	for _, key := range laterKeys(seed) {
		delete(config, key)
		parent, name, _ := strings.Cut(key, ".")
		if keys, ok := config[parent].(section); ok {
			delete(keys, name)
		}
		entries, _ := config[parent].([]any)
		for _, entry := range entries {
			delete(entry.(section), name)
		}
	}
	return json.MarshalIndent(config, "", "  ")
}
