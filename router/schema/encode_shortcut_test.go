package schema

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5/pgtype"
)

// With and without shortcuts, any text in any column gives the same bytes, overflow and error.
func FuzzShortcutsChangeNothing(f *testing.F) {
	var pairs [][2]*Codec
	for _, oid := range []uint32{
		pgtype.TextOID, pgtype.Int4OID, pgtype.Int8OID, pgtype.UUIDOID, pgtype.NumericOID, pgtype.DateOID,
		pgtype.TimestamptzOID, pgtype.JSONOID,
	} {
		for _, name := range formats {
			for _, key := range []bool{false, true} {
				row := Struct("t.Value", column("a", oid).As("a", !key), column("b", oid))
				row.Fields[1].Default = []byte("0") // Avro then has null last
				short, general := NewCodec(name, row, key), NewCodec(name, row, key)
				general.root.walk(func(t *Type) { t.shortcut = noShortcut })
				pairs = append(pairs, [2]*Codec{short, general})
			}
		}
	}
	for _, token := range []string{
		``, `null`, `0`, `7 `, `-1`, `1.5`, `2147483647`, `2147483648`, `999999999999999999`, `9223372036854775807`,
		`9223372036854775808`, `"`, `""`, `"1"`, `"a" `, `"a,}"`, `"\""`, `"a\",b"`, `"\\"`, `"\n\u00e9"`, `x""`, `"1.50"`,
		`"NaN"`, `"2026-01-01"`, `"2026-01-01T00:00:00Z"`, `"infinity"`, `"5f2b1c1e-8a55-4c0e-9d0b-2f6a3c1d7e90"`,
		`"0.00"`, `"1.27"`, `"1.28"`, `"2.56"`, `"327.68"`, `"-1.50"`, `"01.50"`, `".50"`, `"1.5"`, `"1.500"`, `"1x50"`,
		`"1.5x"`, `"999999999999999.99"`, `"99999999999999999999.99"`,
	} {
		f.Add(token)
	}
	f.Fuzz(func(t *testing.T, token string) {
		value := fmt.Appendf(nil, `{"a":%s,"b":%[1]s}`, token)
		for _, pair := range pairs {
			got, gotOverflow, gotErr := new(Encoder).Encode(pair[0], value)
			want, wantOverflow, wantErr := new(Encoder).Encode(pair[1], value)
			if !bytes.Equal(got, want) || !bytes.Equal(gotOverflow, wantOverflow) || fmt.Sprint(gotErr) != fmt.Sprint(wantErr) {
				t.Fatalf("%s in %s:\n got %q %s %v\nwant %q %s %v", value, pair[0].own.Text,
					got, gotOverflow, gotErr, want, wantOverflow, wantErr)
			}
		}
	})
}
