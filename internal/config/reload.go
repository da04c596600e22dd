package config

import (
	"reflect"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"
)

// reloadClass decides whether a running connector takes over a changed key.
type reloadClass int

const (
	// needsRestart is the default, also for new keys. Such a key may affect what is sent.
	needsRestart reloadClass = iota
	// address needs a restart. It names another server.
	address
	// local needs a restart, but no other key depends on it.
	local
	// tuning is always applied.
	tuning
	// credential is held back by a changed address, so that no server gets the secrets of another.
	credential
	// selection is held back by needsRestart and address. Otherwise a new table could be sent without a setting that
	// was added to protect it.
	selection
)

// classOf returns the class of a key's change. A DSN that leads to another database is an address.
func classOf(key string, from, to reflect.Value) reloadClass {
	if dsn, ok := from.Interface().(DSN); ok && !sameDatabase(dsn, to.Interface().(DSN)) {
		return address
	}
	return newTable().at(key).reload
}

func sameDatabase(a, b DSN) bool {
	x, errX := pgconn.ParseConfig(a.Reveal())
	y, errY := pgconn.ParseConfig(b.Reveal())
	return errX == nil && errY == nil && a.IsZero() == b.IsZero() &&
		x.Host == y.Host && x.Port == y.Port && x.Database == y.Database &&
		x.RuntimeParams["hostaddr"] == y.RuntimeParams["hostaddr"]
}

// Changes lists the keys in which a file differs from the running configuration. It has no values, which may be secret.
type Changes struct {
	Applied []string
	Restart []string // these need a restart
	Held    []string // these are safe only together with Restart
}

// Reload returns c with those values of file that a running connector can take over.
func (c Config) Reload(file Config) (Config, Changes) {
	merged, changes := c, Changes{}
	found := differences(reflect.ValueOf(&merged).Elem(), reflect.ValueOf(file), "")
	changed := map[reloadClass]bool{}
	for _, d := range found {
		changed[d.class] = true
	}
	for _, d := range found {
		switch {
		case d.class == needsRestart, d.class == address, d.class == local:
			changes.Restart = append(changes.Restart, d.key)
		case d.class != tuning && changed[address], d.class == selection && changed[needsRestart]:
			changes.Held = append(changes.Held, d.key)
		default:
			changes.Applied = append(changes.Applied, d.key)
			d.from.Set(d.to)
		}
	}
	if c.BatchSet != file.BatchSet && c.Batch == file.Batch { // a default value was written out, or removed
		changes.Applied = append(changes.Applied, "batch")
	}
	merged.BatchSet = file.BatchSet
	if changed[address] {
		return merged, changes
	}
	if !slices.Equal(c.Files, file.Files) { // the values may be equal now, but the next rotation is in these files
		changes.Applied = append(changes.Applied, "${file:…}")
	}
	merged.Reread, merged.Files = file.Reread, file.Files
	if file.Reread != nil && changed[needsRestart] {
		merged.Reread = func() (Config, error) {
			now, err := file.Reread()
			if err == nil {
				now, _ = c.Reload(now)
			}
			return now, err
		}
	}
	return merged, changes
}

type difference struct {
	key      string
	class    reloadClass
	from, to reflect.Value
}

func differences(from, to reflect.Value, key string) (found []difference) {
	if isGroup(from.Type()) {
		others := fieldsOf(to)
		for i, f := range fieldsOf(from) {
			found = append(found, differences(f.value, others[i].value, join(key, f.key))...)
		}
		return found
	}
	empty := (from.Kind() == reflect.Map || from.Kind() == reflect.Slice) && from.Len()+to.Len() == 0
	if empty || reflect.DeepEqual(from.Interface(), to.Interface()) {
		return nil
	}
	return []difference{{key, classOf(key, from, to), from, to}}
}
