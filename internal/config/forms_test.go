package config

import (
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"
)

// parseForm parses a file that begins with a valid head. Files and variables come from values.
func parseForm(text string, values map[string]string) (Config, error) {
	if !strings.Contains(text, "source:") {
		text = "source: {dsn: host=db}\n" + text
	}
	if !strings.Contains(text, "kafka:") {
		text = "kafka: {brokers: ['k:1']}\n" + text
	}
	env := func(name string) (string, bool) { v, ok := values[name]; return v, ok }
	return Parse([]byte("\uFEFFname: shop\n"+text), env, func(path string) ([]byte, error) {
		if v, ok := values[path]; ok {
			return []byte(v), nil
		}
		return nil, os.ErrNotExist
	})
}

func TestOtherSpellingsMeanTheSame(t *testing.T) {
	values := map[string]string{"B": "a:1, b:2", "bom": "\uFEFFpw\r\n", "wide": "\xff\xfep\x00w\x00\r\x00\n\x00"}
	for other, clean := range map[string]string{
		"topics: {create: No}\nformat: {tombstones: off, envelope: True}": "topics: {create: false}\nformat: {tombstones: false}",
		"kafka: {brokers: '${B}', compression: ZSTD}":                     "kafka: {brokers: ['a:1', 'b:2'], compression: zstd}",
		"kafka: {brokers: ['a:1,b:2', 'c:3']}":                            "kafka: {brokers: ['a:1', 'b:2', 'c:3']}",
		"source: {dsn: host=db, skip: [DELETE], hold: 1w}":                "source: {dsn: host=db, skip: [delete], hold: 7d}",
		"source: {dsn: host=db, hold: 5 min}":                             "source: {dsn: host=db, hold: 5m}",
		"batch: {max-bytes: 1.5Mi}\n---\n":                                "batch: {max-bytes: 1536KiB}",
		"source:\n  dsn: >\n    postgres://db/shop\n":                     "source: {dsn: 'postgres://db/shop'}",
		"source: {dsn: ' postgres://u:${B}@db/shop'}":                     "source: {dsn: 'postgres://u:${B}@db/shop'}",
		"admin: {token: '${file:bom}'}":                                   "admin: {token: pw}",
		"admin: {token: '${file:wide}'}":                                  "admin: {token: pw}",
		"admin: {token: !!str 007}":                                       "admin: {token: '007'}",
		"x-a: &a {level: &l warn, format: json}\nlog: {<<: *a, format: console}\nadmin: {token: *l}": "" +
			"log: {level: warn, format: console}\nadmin: {token: warn}",
	} {
		got, err := parseForm(other, values)
		want, errClean := parseForm(clean, values)
		if err != nil || errClean != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q differs from %q: %v, %v", other, clean, err, errClean)
		}
	}
}

func TestMistakesAreNamed(t *testing.T) {
	for text, want := range map[string]string{
		"log: {}\n# gr\xf6\xdfe":          "is not UTF-8 text; save it as UTF-8 (line 5)",
		"batch.max-bytes: 10MiB":          "write batch: {max-bytes: …}",
		"table.include.list: a":           "walrelay migrate debezium",
		"log: &a {<<: *a}":                "an alias refers to a value that contains it",
		"log:\n\u00a0\u00a0level: info\n": "no-break space",
		"log:\u00a0x\nbatch: {}":          "no-break space",
		"```":                             "Markdown",
		"batch: {max-bytes: 10M}":         "the unit is unknown",

		"admin:\n\ttoken: \"${A}\"":          "not with tabs (line 5)",
		"admin:\n  listen: a\n\ttoken: ${A}": "not with tabs (line 6)",
		"admin: {\ttoken: ${A}}":             "write references in quotes",

		"source: {dsn: host=db, tables: ['*.*', '!a.b,a.c']}": "source.tables[1]: is one pattern",
		"source: {dsn: host=db, tables: [“a.*”]}":             "typographic quotes",
		"admin: {token: 'pw '}":                               "white space",
	} {
		c, err := parseForm(text, nil)
		if got := fmt.Sprint(err, c.Warnings); !strings.Contains(got, want) {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

func TestAReferencedFileInAnotherEncodingIsNamed(t *testing.T) {
	c, err := parseForm("admin: {token: '${file:wide}'}", map[string]string{"wide": "p\x00w\x00"})
	if got := fmt.Sprint(err, c.Warnings); !strings.Contains(got, "wide is not UTF-8 text; save it as UTF-8") {
		t.Error(got)
	}
}

func TestASaltKeepsItsBytes(t *testing.T) {
	for salt, warnings := range map[string]int{"\uFEFFsalt": 1, "\xff\xfes\x00": 1, "\x80\x00 ": 0} {
		c, err := parseForm("source: {dsn: host=db, columns: {public.t: {mask: {c: {hmac-sha256: '${file:s}'}}}}}",
			map[string]string{"s": salt + "\r\n"})
		got := c.Source.Columns["public.t"].Mask["c"].Salt.Reveal()
		if err != nil || got != salt || len(c.Warnings) != warnings {
			t.Errorf("%q: got %q, %v, %v", salt, got, c.Warnings, err)
		}
	}
}

func TestForeignConnectionStringsAreNamedAndNeverShown(t *testing.T) {
	for dsn, want := range map[string]string{
		"jdbc:postgresql://db/shop?user=app&password=PW":      "JDBC",
		"postgresql+psycopg2://app:PW@db/shop?sslmode=prefer": "SQLAlchemy",
		"Host=db;Database=shop;Username=app;Password=PW":      "Npgsql",
		"host=db; password=PW":                                "Npgsql",
		"Driver={PostgreSQL};Pwd=PW":                          "ODBC",
		"pgsql:host=db;password=PW":                           "PDO",
		`"postgres://app:PW@db/shop?a=b"`:                     "quotation mark",
		"POSTGRES://app:PW@db/shop?a=b":                       "scheme",
		"DATABASE_URL=postgres://app:PW@db/shop":              "before a URL",
		"host=db dbname=postgres://app:PW@db/shop":            "has a password where",
		"host=db user= password=PW":                           "has a password where",
		"host=db,password=PW":                                 "has a password where",
		"postgres://db/shop;password=PW":                      "has a password where",
		"postgres://db/shop?user=app;password=PW":             "has a password where",

		" postgres://app:PW@db/shop?sslmode=disable": "<nil>",
		"host=db password='PW;a=b' passfile=/x":      "<nil>",
		"host=db options='-c app.secret=PW'":         "<nil>",
		"password=PW;a=b host=db":                    "<nil>",
	} {
		c, err := parseForm("source: {dsn: '${D}'}", map[string]string{"D": dsn})
		got := fmt.Sprint(err, c.Source.DSN, NewDSN(dsn))
		if !strings.Contains(got, want) || strings.Contains(got, "PW") {
			t.Errorf("%s: got %s, want %s", dsn, got, want)
		}
	}
}
