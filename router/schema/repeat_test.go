package schema

import (
	"bytes"
	"testing"
)

func TestARepeatedSourceIsEncodedLikeANewOne(t *testing.T) {
	source := Struct("x.Source", Fields("lsn:int64? table:string?")...)
	envelope := Struct("x.Envelope", append([]*Type{source.As("source", true)}, Fields("op:string")...)...)
	for _, f := range formats {
		codec := func() *Codec {
			c := NewCodec(f, envelope, false)
			must(t, c.Use(c.Schema()))
			return c
		}
		used := codec()
		for _, s := range []string{
			`{"lsn":1}`, `{"lsn":1}`, `{"lsn":12}`, `null`, `{"lsn":12}`, `{"lsn":12,"table":"}"}`, `{"lsn":"x"}`, `{"lsn":"x"}`, `{}`,
		} {
			value := []byte(`{"source":` + s + `,"op":"r"}`)
			got, _, gotErr := new(Encoder).Encode(used, value)
			want, _, wantErr := new(Encoder).Encode(codec(), value)
			if !bytes.Equal(got, want) || (gotErr == nil) != (wantErr == nil) {
				t.Errorf("%s, %s: got %q, %v; want %q, %v", f, s, got, gotErr, want, wantErr)
			}
		}
		if len(used.root.Fields[0].last.in) == 0 {
			t.Errorf("%s: nothing was remembered", f)
		}
	}
}
