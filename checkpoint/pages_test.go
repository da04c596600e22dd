package checkpoint

import (
	"bytes"
	"reflect"
	"testing"
)

func TestPagesAreStoredAndAnEarlierReleaseReadsEveryKey(t *testing.T) {
	want := TableProgress{
		Table: "public.orders", State: TableReading, Key: []string{"id"}, Ranges: []Range{{}},
		Pages: []PageRange{{Leaf: 16390, File: 16401, From: 7<<16 | 3, To: 1 << 48}, {Leaf: 16391}},
	}
	decode := func(text []byte) TableProgress {
		var c Checkpoint
		if err := DecodeState(text, &c); err != nil {
			t.Fatal(err)
		}
		return c.Tables[1]
	}
	text := EncodeState(nil, &Checkpoint{Tables: map[uint32]TableProgress{1: want}})
	if got := decode(text); !reflect.DeepEqual(got, want) {
		t.Errorf("%s is read as %+v", text, got)
	}
	want.Pages = nil
	if got := decode(bytes.Replace(text, []byte(`"pages"`), []byte(`"unknown"`), 1)); !reflect.DeepEqual(got, want) {
		t.Errorf("without its pages, %s is read as %+v", text, got)
	}
}
