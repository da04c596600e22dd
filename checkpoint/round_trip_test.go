package checkpoint

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// The values are filled by reflection, so this test covers a new field without a change. If it fails for one, see
// FORMAT.md, "Add a field".
func TestEveryFieldSurvivesARoundTrip(t *testing.T) {
	for seed := range uint64(300) {
		f := filler{rand.New(rand.NewPCG(seed, 0))}
		check := func(record string, want, got any, err error) {
			t.Helper()
			if err != nil {
				t.Fatalf("seed %d, %s: %v", seed, record, err)
			}
			if !reflect.DeepEqual(want, got) {
				t.Fatalf("seed %d, %s (-want +got):\n%s", seed, record, cmp.Diff(want, got))
			}
		}

		c, delta := random[Checkpoint](f), random[Delta](f)
		got, _, gotDelta, err := DecodePosition(EncodePosition(nil, &c, 0, &delta))
		check("delta", delta, gotDelta, err)
		err = DecodeState(EncodeState(nil, &c), &got)
		check("checkpoint", c, got, err)

		request := random[Request](f)
		gotRequest, err := DecodeRequest(request.ID, EncodeRequest(nil, &request))
		check("request", request, gotRequest, err)

		slot := random[SlotCreation](f)
		gotSlot, err := DecodeSlotCreation(EncodeSlotCreation(nil, &slot))
		check("slot", &slot, gotSlot, err)
	}
}

// textFields lists the strings that may have any bytes. So may every list of strings outside Bindings.
var textFields = []string{
	"TableProgress.Table", "TableProgress.KeyOrder", "TableProgress.Newest", "Request.ID", "Request.Where", "Part.Name",
}

// filler makes random values. A list or a map is nil or has elements; only a key can be empty.
type filler struct{ *rand.Rand }

func random[T any](f filler) T {
	var v T
	f.fillStruct(reflect.ValueOf(&v).Elem(), true)
	return v
}

func oneOf[T any](f filler, values ...T) T { return values[f.IntN(len(values))] }

// fill sets v, which is zero. hasKeys is false if its lists of strings are not text.
func (f filler) fill(v reflect.Value, hasKeys bool) {
	switch p := v.Addr().Interface().(type) {
	case *time.Time:
		*p = time.UnixMicro(oneOf(f, 0, -1, math.MaxInt64, f.Int64())).UTC()
		return
	case *json.RawMessage:
		*p = json.RawMessage(f.object())
		return
	case *[]string:
		if hasKeys {
			*p = f.key(f.IntN(3))
			return
		}
	}
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(oneOf(f, 1, math.MinInt64, math.MaxInt64, f.Int64()) >> (64 - v.Type().Bits()))
	case reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(oneOf(f, 1, math.MaxUint64, f.Uint64()))
	case reflect.String:
		v.SetString(f.name())
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		f.fill(v.Elem(), hasKeys)
	case reflect.Slice:
		for range 1 + f.IntN(2) {
			v.Set(reflect.Append(v, f.value(v.Type().Elem(), hasKeys)))
		}
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		for range 1 + f.IntN(2) {
			v.SetMapIndex(f.value(v.Type().Key(), hasKeys), f.value(v.Type().Elem(), hasKeys))
		}
	case reflect.Struct:
		f.fillStruct(v, hasKeys && v.Type() != reflect.TypeFor[Bindings]())
	default:
		panic(fmt.Sprint("the filler does not know the type ", v.Type()))
	}
}

func (f filler) value(t reflect.Type, hasKeys bool) reflect.Value {
	v := reflect.New(t).Elem()
	f.fill(v, hasKeys)
	return v
}

// fillStruct leaves some fields zero, and sometimes all.
func (f filler) fillStruct(v reflect.Value, hasKeys bool) {
	share := oneOf(f, 0, 0.5, 0.9, 1)
	for field, value := range v.Fields() {
		if f.Float64() >= share && !field.Anonymous {
			continue
		}
		if slices.Contains(textFields, v.Type().Name()+"."+field.Name) {
			value.SetString(f.text())
		} else {
			f.fill(value, hasKeys)
		}
	}
	f.keepInvariants(v.Addr().Interface())
}

func (f filler) name() string {
	return oneOf(f, "a", "public.é", "\"\\\n\x00", "<\u2028😀>") + strconv.Itoa(f.IntN(100))
}

func (f filler) text() string { return f.name() + oneOf(f, "", "\xff", "\xed\xa0\x80") }

func (f filler) key(columns int) []string {
	key := make([]string, columns)
	for i := range key {
		key[i] = oneOf(f, "", f.text(), f.text())
	}
	return key
}

func (f filler) object() string {
	return oneOf(f, `{}`, `{"b":"\u003cé","a":[1.0,18446744073709551615]}`)
}

// keepInvariants changes a random struct into one that walrelay can store.
func (f filler) keepInvariants(value any) {
	switch v := value.(type) {
	case *Checkpoint:
		f.keepCheckpointInvariants(v)
	case *Delta:
		makePositive(v.Partitions)
	case *Position:
		if v.Cut.IsZero() {
			v.CutAt = Place{}
		} else {
			v.LSN = min(v.LSN, v.Cut.CommitLSN)
		}
	case *Place:
		if v.IsZero() {
			*v = Place{}
		}
	case *Anchor:
		if v.LSN == 0 {
			*v = Anchor{}
		}
	case *After:
		keepAfterInvariants(v)
	case *AfterTable:
		v.Key = nil
		for i := range v.Rows {
			v.Key, v.Rows[i] = f.key(2), f.key(2)
		}
	case *TableProgress:
		v.State = oneOf(f, TableWaiting, TablePending, TableReading, TableDone)
		v.Rows, v.Ranks = max(v.Rows, 0), slices.Concat(v.Ranks, v.Ranks, v.Ranks, v.Ranks)
	case *Member:
		v.Audit, v.Content = oneOf(f, "", f.object()), oneOf(f, "", f.object())
	case *Request:
		v.ID, v.Tables = v.ID+"1", append(v.Tables, f.text())
	case *SlotCreation:
		v.Slot, v.Before, v.Empty = v.Slot+"s", append([]uint32{}, v.Before...), append([]uint32{}, v.Empty...)
	}
}

func (f filler) keepCheckpointInvariants(c *Checkpoint) {
	c.NewKeyPartitions, c.AcceptedRequests, c.NewRequests = nil, nil, nil // they are input for a delivery only
	c.Requests, c.Undelivered = max(c.Requests, 0), oneOf(f, "", f.object())
	if c.Partitions == nil {
		c.Partitions = map[string]int32{}
	}
	makePositive(c.Partitions)
	makePositive(c.KeyPartitions)
	if c.Position.Cut.IsZero() {
		c.CutCounts = nil
	}
	if c.Bindings != nil {
		c.Bindings.Connector += "c"
	}
}

func keepAfterInvariants(a *After) {
	slices.SortFunc(a.Dead, ChangeID.Compare)
	a.Dead = slices.Compact(a.Dead)
	if len(a.DeadAt) != len(a.Dead) {
		a.DeadAt = nil
	}
	for i := range a.Skipped {
		a.Skipped[i].From.CommitLSN, a.Skipped[i].To.CommitLSN = LSN(2*i), LSN(2*i+1)
	}
}

func makePositive(counts map[string]int32) {
	for topic, n := range counts {
		counts[topic] = max(n, 1)
	}
}
