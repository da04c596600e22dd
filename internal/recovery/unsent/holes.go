package unsent

// maxAggregates limits the memory of the search for holes. A purge is unlikely to spare so many in one outbox.
const maxAggregates = 200_000

// span describes some sequence numbers of one aggregate.
type span struct{ count, lowest, highest int64 }

func (s *span) add(seq int64) {
	if s.count == 0 {
		s.lowest, s.highest = seq, seq
	}
	s.count, s.lowest, s.highest = s.count+1, min(s.lowest, seq), max(s.highest, seq)
}

func (s span) holes() int64 { return s.highest - s.lowest + 1 - s.count }

// aggregate is one that has rows to send.
type aggregate struct {
	search       *Search
	sent, unsent span
}

// countHoles gives each Search the number of sequence numbers that are missing between its aggregates' last events and
// their last rows. That is 0 unless the delivered events show that the application leaves no number out.
func (g *Group) countHoles() error {
	byKey, count := map[uint64][]*aggregate{}, 0
	for _, s := range g.searches {
		own, err := s.openAggregates()
		if err != nil {
			return err
		}
		for key, a := range own {
			byKey[key] = append(byKey[key], a)
		}
		if count += len(own); count < maxAggregates {
			continue
		}
		if err := g.countHolesOf(byKey); err != nil {
			return err
		}
		byKey, count = map[uint64][]*aggregate{}, 0
	}
	return g.countHolesOf(byKey)
}

// openAggregates returns the aggregates of the rows to send, by the hash of their key.
func (s *Search) openAggregates() (map[uint64]*aggregate, error) {
	if seq := s.Table.Order.Sequence; !seq.Certain || seq.SharedKey || s.Unjudged > 0 {
		return nil, nil
	}
	aggregates := map[uint64]*aggregate{}
	return aggregates, eachEntry(s.open.Parts[:], func(e entry) error {
		if aggregates[e.key] == nil && len(aggregates) < maxAggregates {
			aggregates[e.key] = &aggregate{search: s}
		}
		if a := aggregates[e.key]; a != nil && e.seq != none {
			a.unsent.add(e.seq)
		}
		return nil
	})
}

func (g *Group) countHolesOf(byKey map[uint64][]*aggregate) error {
	if len(byKey) == 0 {
		return nil
	}
	err := eachEntry(g.logs.spill.Parts[:], func(e entry) error {
		for _, a := range byKey[e.key] {
			if e.own && e.seq != none && a.search.records.numbers[e.topic] {
				a.sent.add(e.seq)
			}
		}
		return nil
	})
	leavesOut := map[*Search]bool{}
	for _, aggregates := range byKey {
		for _, a := range aggregates {
			switch {
			case a.sent.count == 0, a.unsent.count == 0, leavesOut[a.search]:
			case a.sent.holes() != 0:
				leavesOut[a.search], a.search.holes = true, 0
			default:
				a.unsent.add(a.sent.highest)
				a.search.holes += max(a.unsent.holes(), 0)
			}
		}
	}
	return err
}
