package verify

import "container/heap"

// sample selects the n keys with the smallest hashes, so that both sides select the same ones. If n is 0, it
// selects all.
type sample struct {
	n   int
	top hashes
}

// hashes is a max-heap.
type hashes []uint64

func (h hashes) Len() int           { return len(h) }
func (h hashes) Less(i, j int) bool { return h[i] > h[j] }
func (h hashes) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }

// Push implements heap.Interface.
func (h *hashes) Push(x any) { *h = append(*h, x.(uint64)) }

// Pop implements heap.Interface.
func (h *hashes) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

// offer adds a candidate and reports whether it may end up in the sample.
func (s *sample) offer(hash uint64) bool {
	switch {
	case s.n <= 0:
		return true
	case len(s.top) < s.n:
		heap.Push(&s.top, hash)
	case hash > s.top[0]:
		return false
	case hash < s.top[0]:
		s.top[0] = hash
		heap.Fix(&s.top, 0)
	}
	return true
}

// threshold returns the largest selected hash and whether keys may have been excluded.
func (s *sample) threshold() (hash uint64, sampled bool) {
	if s.n <= 0 || len(s.top) < s.n {
		return ^uint64(0), false
	}
	return s.top[0], true
}
