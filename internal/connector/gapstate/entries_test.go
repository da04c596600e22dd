package gapstate

import (
	"reflect"
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/outbox"
)

// A new option must join hashedEntry, or a recovery would judge older rows by settings that they never had.
func TestEachOptionOfAnOutboxCountsAsAnEdit(t *testing.T) {
	var entry outbox.Options
	var edit func(name string, v reflect.Value)
	edit = func(name string, v reflect.Value) {
		if name == "Options.BinaryKeyImplied" { // it changes no event
			return
		}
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

func TestTheDefaultOfBinaryKeyIsNoEdit(t *testing.T) {
	entries := map[rune]outbox.Options{
		't': {BinaryKey: true}, 'f': {}, '-': {BinaryKey: true, BinaryKeyImplied: true}, 'e': {Topic: "edited"},
	}
	file := func(kinds string) (o router.Options) {
		for _, kind := range kinds {
			o.Outbox = append(o.Outbox, entries[kind])
		}
		return o
	}
	for _, c := range []struct {
		was, is                        string
		withheld, noted, text, wasEdit bool
	}{
		{was: "ff", is: "--", text: true},
		{was: "ff", is: "f-", withheld: true, text: true},
		{was: "tf", is: "t-", withheld: true, text: true},
		{was: "ff", is: "t-", withheld: true, text: true, wasEdit: true},
		{was: "tt", is: "--"},
		{was: "ft", is: "f-"},
		{was: "ff", is: "e-", text: true, wasEdit: true},
		{was: "tt", is: "e-", withheld: true, wasEdit: true},
		{was: "--", is: "e-", noted: true, wasEdit: true}, // with source.secrets: send
		{was: "ff", is: "--", noted: true, text: true},
	} {
		var s State
		s.UseEntries(file(c.was), time.Time{}, true)
		s.BinaryKeys = s.BinaryKeys && c.noted // earlier releases did not note it
		text := s.MayHaveTextKeys(file(c.is), &checkpoint.Bindings{WithholdsSecrets: c.withheld})
		s.UseEntries(file(c.is), time.Unix(1, 0), false)
		if wasEdit := !s.EntriesSince.IsZero(); text != c.text || wasEdit != c.wasEdit {
			t.Errorf("%+v: text keys %t, edited %t", c, text, wasEdit)
		}
	}
}
