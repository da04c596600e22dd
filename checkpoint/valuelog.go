package checkpoint

import "maps"

// valueLog is the part of a Log that holds immutable values by key. It does not copy them.
type valueLog[K comparable, V any] struct {
	values  map[K]V             // as committed
	changed map[K]struct{}      // those that differ from the state record
	staged  map[K]V             // of the current transaction
	set     func(map[K]V, K, V) // sets or removes a value
}

func newValueLog[K comparable, V any](values map[K]V, set func(map[K]V, K, V)) valueLog[K, V] {
	l := valueLog[K, V]{values: maps.Clone(values), changed: map[K]struct{}{}, set: set}
	if l.values == nil {
		l.values = map[K]V{}
	}
	return l
}

// stage stores the values that a transaction changes, and fills into with those that differ from the state record.
func (l *valueLog[K, V]) stage(values, into map[K]V) {
	l.staged = values
	clear(into)
	for key := range l.changed {
		into[key] = l.values[key]
	}
	maps.Copy(into, values)
}

// whole returns all values as of the current transaction. The caller must not modify or keep the map.
func (l *valueLog[K, V]) whole() map[K]V {
	if len(l.staged) == 0 {
		return l.values
	}
	all := maps.Clone(l.values)
	for key, v := range l.staged {
		l.set(all, key, v)
	}
	return all
}

// commit applies the staged values. state is true if the transaction wrote a state record.
func (l *valueLog[K, V]) commit(state bool) {
	for key, v := range l.staged {
		l.set(l.values, key, v)
		l.changed[key] = struct{}{}
	}
	l.staged = nil
	if state {
		clear(l.changed)
	}
}
