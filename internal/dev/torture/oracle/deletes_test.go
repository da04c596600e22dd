package oracle

import "testing"

func TestADeleteAndItsTombstoneComeOnce(t *testing.T) {
	tombstone := func(s *story) {
		s.send(0, 3, 0, "d", Row{})
		s.Log.Records[len(s.Log.Records)-1].Value = nil
	}
	remove := func(s *story) { s.remove('d', 3); tombstone(s) }
	repeat := func(s *story) { s.send(0, 3, 3, "d", Row{}); tombstone(s) }
	aroundGap := func(s *story) {
		remove(s)
		s.under(Gap, func() { s.miss(func() { s.write(3) }) })
		remove(s)
	}
	aroundRestore := func(s *story) { s.restore(func() { remove(s) }); remove(s) }
	judgeTales(t, nil, []tale{
		{"once", "[]", remove},
		{"again at its position", "[doubled]", func(s *story) { remove(s); repeat(s) }},
		{"again later", "[doubled]", func(s *story) { remove(s); s.commit++; repeat(s) }},
		{"only the tombstone again", "[doubled]", func(s *story) { remove(s); s.commit++; tombstone(s) }},
		{"again before the key's next life", "[doubled]", func(s *story) {
			remove(s)
			s.commit++
			repeat(s)
			s.write(3)
			remove(s)
		}},
		{"around an insert in a gap", "[]", aroundGap},
		{"again after a gap", "[doubled]", func(s *story) { aroundGap(s); s.commit++; repeat(s) }},
		{"around a restore", "[]", aroundRestore},
		{"again after a restore", "[doubled]", func(s *story) { aroundRestore(s); repeat(s) }},
	})
	judgeTales(t, func(t *Table) { t.Keyless = true }, []tale{{"again without a key", "[doubled]", func(s *story) {
		s.remove('d', 3)
		s.commit++
		s.send(0, 3, 3, "d", Row{})
	}}})
}
