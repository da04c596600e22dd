package absent

import (
	"bytes"
	"hash/maphash"
)

// trait is the hash of some parts of an event or a record. An event that has a trait in common with a record gets the
// trait's verdict.
type trait struct {
	hash    uint64
	verdict Verdict
}

// parts has the hashes that a trait consists of. The others are 0.
type parts struct{ topic, id, key, value, position uint64 }

// hasher has a random seed, so a collision does not repeat. A collision keeps an event from being sent.
type hasher struct {
	seed maphash.Seed
	list []trait
}

func newHasher() hasher { return hasher{seed: maphash.MakeSeed()} }

// traits returns the traits of an event or a record, which are valid until the next call. byID adds those that
// have neither key nor value, withoutID the one that has no id, and compacted the one that has only topic and key.
func (h *hasher) traits(e Event, o Options, byID, withoutID, compacted bool) []trait {
	h.list = h.list[:0]
	topic, id := maphash.String(h.seed, e.Topic), h.of(e.ID)
	key, value := h.of(e.Key), h.of(e.Value)
	h.add(Present, parts{topic: topic, id: id, key: key, value: value})
	// Two outboxes or shards can have equal ids. Their events then differ in both key and value, unlike a row that was
	// updated, or whose payload has another format.
	h.add(Similar, parts{topic: topic, id: id, key: key})
	h.add(Similar, parts{topic: topic, id: id, value: value})
	if byID {
		h.add(Similar, parts{topic: topic, id: id})
	}
	if compacted {
		h.add(Similar, parts{topic: topic, key: key})
	}
	if len(o.OtherTopics) > 0 {
		topic = 0
		h.add(Similar, parts{id: id, key: key, value: value})
		// An edit of the entry can change the topic and the format at once.
		if idSuffices := IsUUID(e.ID) || withoutID; byID && idSuffices {
			h.add(Similar, parts{id: id})
		}
	}
	if withoutID {
		if bytes.Equal(e.Key, e.ID) { // it has changed with the id
			key = 0
		}
		h.add(Similar, parts{topic: topic, key: key, value: value})
	}
	return h.list
}

// streamedTraits is traits for Options.ByPosition. mayBeRow adds the one that has no position, and withoutID the one
// that has nothing else.
func (h *hasher) streamedTraits(e Event, o Options, mayBeRow, withoutID bool) []trait {
	h.list = h.list[:0]
	topic, id, key, value := maphash.String(h.seed, e.Topic), h.of(e.ID), h.of(e.Key), h.of(e.Value)
	h.add(Present, parts{topic: topic, id: id, position: h.of(e.Position)})
	if commit, _, streamed := bytes.Cut(e.Position, []byte("-0")); streamed { // a changed publication shifts the seq
		h.add(Present, parts{topic: topic, id: id, key: key, value: value, position: h.of(commit)})
	}
	if o.UnknownIDs && len(e.Key) > 0 { // without the key, another shard's record would match too easily
		h.add(Present, parts{topic: topic, key: key, position: h.of(e.Position)})
	}
	if mayBeRow {
		h.add(Similar, parts{topic: topic, id: id, key: key, value: value})
	}
	if withoutID {
		h.add(Present, parts{position: h.of(e.Position)})
	}
	return h.list
}

func (h *hasher) of(b []byte) uint64 { return maphash.Bytes(h.seed, b) }

func (h *hasher) add(v Verdict, p parts) {
	h.list = append(h.list, trait{maphash.Comparable(h.seed, p), v})
}
