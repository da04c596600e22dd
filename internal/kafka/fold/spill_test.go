package fold

import (
	"bytes"
	"runtime"
	"testing"
)

func TestTheMemoryOfASpillDoesNotGrowWithItsEntries(t *testing.T) {
	const entries = 50_000
	s, entry := NewSpill(t.TempDir(), Fan*256, 0), make([]byte, 100)
	heapAfter := func(n int) int64 {
		for range n {
			if err := s.Add(0, entry); err != nil {
				t.Fatal(err)
			}
		}
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	if before, after := heapAfter(entries), heapAfter(entries); after-before > entries {
		t.Errorf("%d more entries keep %d more bytes in memory", entries, after-before)
	}
	read := 0
	if err := s.Parts[0].Each(func([]byte) error { read++; return nil }); err != nil || read != 2*entries {
		t.Errorf("read %d of %d entries: %v", read, 2*entries, err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}

func TestPartsThatShareAFileKeepTheirEntriesInOrder(t *testing.T) {
	spills := NewSpills(t.TempDir(), 3*Fan*200, 3)
	want := map[*Part][]byte{}
	for i := range 600 {
		s, hash := spills[i%3], uint64(i%2)<<63
		entry := bytes.Repeat([]byte{byte(i)}, i%70)
		if i%101 == 0 {
			entry = bytes.Repeat([]byte{byte(i), 1, 2}, readBuffer)
		}
		if err := s.Add(hash, entry); err != nil {
			t.Fatal(err)
		}
		p := &s.Parts[s.PartOf(hash)]
		want[p] = AppendBytes(want[p], entry)
	}
	for p, entries := range want {
		if got, err := p.Load(nil); err != nil || !p.OnDisk() || !bytes.Equal(got, entries) {
			t.Errorf("Load returns %d other bytes than the %d that were added: %v", len(got), len(entries), err)
		}
		var got []byte
		err := p.Each(func(entry []byte) error { got = AppendBytes(got, entry); return nil })
		if err != nil || !bytes.Equal(got, entries) {
			t.Errorf("Each passes %d other bytes than the %d that were added: %v", len(got), len(entries), err)
		}
	}
	for _, s := range spills {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}
}
