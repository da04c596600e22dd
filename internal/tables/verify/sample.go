package verify

import "slices"

// sample selects the n keys with the smallest hashes, so that both sides select the same ones. If n is 0, it
// selects all.
type sample struct {
	n          int
	candidates []uint64 // fewer than 2n
	largest    uint64   // that can still be selected; valid if full
	full       bool
}

// offer adds a candidate and reports whether it may end up in the sample.
func (s *sample) offer(hash uint64) bool {
	if s.n <= 0 || s.full && hash >= s.largest {
		return s.n <= 0 || hash == s.largest
	}
	s.candidates = append(s.candidates, hash)
	if len(s.candidates)/2 >= s.n {
		s.threshold()
	}
	return true
}

// threshold returns the largest selected hash and whether keys may have been excluded. It drops the other candidates.
func (s *sample) threshold() (hash uint64, sampled bool) {
	if s.n <= 0 || len(s.candidates) < s.n {
		return ^uint64(0), false
	}
	slices.Sort(s.candidates)
	s.candidates, s.largest, s.full = s.candidates[:s.n], s.candidates[s.n-1], true
	return s.largest, true
}
