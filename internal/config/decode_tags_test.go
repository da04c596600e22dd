package config

import (
	"strings"
	"testing"
)

func TestAnExclamationMarkIsNeverDropped(t *testing.T) {
	const tag, space = "is a YAML tag", "begins with a space"
	for source, want := range map[string]string{
		"tables:\n    - public.*\n    - ! public.salaries":                       tag,
		"tables:\r\n    - public.*\r\n    - !\t\"public.salaries\"":              tag,
		"tables:\n    - public.*\n    - !\n      public.salaries":                tag,
		"tables: [public.größe, ! public.salaries]":                              tag,
		"tables: ! [public.salaries]":                                            tag,
		"tables: [&s ! public.salaries, *s]":                                     tag,
		"columns: {public.users: {include: [id, ! phone]}}":                      tag,
		"columns: {! public.users: {exclude: [phone]}}":                          tag,
		"columns: {public.users: {mask: {id: sha256, !not phone: sha256}}}":      tag,
		`tables: [public.*, "! public.salaries"]`:                                space,
		`tables: [public.*, " !public.salaries"]`:                                space,
		`tables: [public.*, "!public.a ! b", !!str public.c, public.d!]  # ! no`: "",
	} {
		text := "name: a\nkafka: {brokers: [\"k:9092\"]}\nsource:\n  dsn: postgres://u@h/d\n  " + source + "\n"
		_, err := Parse([]byte(text), nil, nil)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v; want %q", source, err, want)
		}
	}
}
