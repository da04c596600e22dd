package gapstate

import (
	"reflect"
	"testing"
	"time"

	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/outbox"
)

// A new option must join hashedEntry, or a recovery would judge older rows by settings that they never had.
func TestEachOptionOfAnOutboxCountsAsAnEdit(t *testing.T) {
	var entry outbox.Options
	var edit func(name string, v reflect.Value)
	edit = func(name string, v reflect.Value) {
		var s State
		s.UseEntries(router.Options{Outbox: []outbox.Options{entry}}, time.Time{}, true)
		switch v.Kind() {
		case reflect.Struct:
			for i := range v.NumField() {
				edit(name+"."+v.Type().Field(i).Name, v.Field(i))
			}
			return
		case reflect.String:
			v.SetString("x")
		case reflect.Bool:
			v.SetBool(true)
		case reflect.Slice:
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		case reflect.Map:
			v.Set(reflect.MakeMap(v.Type()))
		default:
			t.Fatalf("%s: this test cannot edit a %s", name, v.Kind())
		}
		s.UseEntries(router.Options{Outbox: []outbox.Options{entry}}, time.Unix(1, 0), false)
		if s.EntriesSince.IsZero() {
			t.Errorf("%s does not change the hash", name)
		}
	}
	edit("Options", reflect.ValueOf(&entry).Elem())
}
