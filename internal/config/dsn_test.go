package config

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

const awkward = `p@:/ ?#%&='\"+ü[`

func TestAReferenceInAConnectionStringKeepsItsValue(t *testing.T) {
	env := lookup(map[string]string{
		"PW": awkward, "U": "us@er", "UP": "us@er:" + awkward, "HOST": "db:5433", "DB": "sh/op", "ALL": "postgres://us%40er:x%20y@db:5433/sh%2Fop", "EMPTY": "",
	})
	for dsn, password := range map[string]string{
		"postgres://${U}:${PW}@${HOST}/${DB}":                           awkward,
		"postgresql://us%40er:${file:/run/pw}@db:5433/sh%2Fop":          awkward,
		"postgres://us%40er:${PW}@${HOST}/sh%2Fop?application_name=a@b": awkward,
		"postgres://${UP}@db:5433/${DB}":                                awkward,
		"postgres://${HOST}/${DB}?user=${U}&password=${PW}":             awkward,
		"host=db port=5433 user=${U} dbname=${DB} password=${PW}":       awkward,
		"host=db port=5433 password = ${PW} user='${U}' dbname=sh/op":   awkward,
		"host=db port=5433 user=${U} dbname=${DB} password='x${PW}y'":   "x" + awkward + "y",
		"host=db port=5433 password=${EMPTY} user=${U} dbname=${DB}":    "",
		"${ALL}":                   "x y",
		"${ALL}?connect_timeout=3": "x y",
	} {
		text := "name: a\nsource: {dsn: \"" + dsn + "\"}\nkafka: {brokers: [k:9092]}\n"
		c, err := Parse([]byte(text), env, func(string) ([]byte, error) { return []byte(awkward + "\n"), nil })
		if err != nil {
			t.Errorf("%s: %v", dsn, err)
			continue
		}
		pg, err := pgconn.ParseConfig(c.Source.DSN.Reveal())
		if err != nil || pg.Password != password || pg.User != "us@er" || pg.Database != "sh/op" || pg.Host != "db" || pg.Port != 5433 {
			t.Errorf("%s: password %q, user %q, database %q at %s:%d, %v", dsn, pg.Password, pg.User, pg.Database, pg.Host, pg.Port, err)
		}
		if strings.Contains(c.Source.DSN.String(), "ü") {
			t.Errorf("%s prints as %s", dsn, c.Source.DSN)
		}
	}
}

func TestAConnectionInParts(t *testing.T) {
	env := lookup(map[string]string{"PW": awkward})
	parse := func(source string) (Config, error) {
		return Parse([]byte("name: a\nsource: {"+source+"}\nkafka: {brokers: [k:9092]}\n"), env, noFile)
	}
	c, err := parse(`host: db, port: 5433, user: "us er", password: "${PW}", database: "it's", sslmode: require`)
	if err != nil {
		t.Fatal(err)
	}
	pg, err := pgconn.ParseConfig(c.Source.DSN.Reveal())
	if err != nil || pg.Host != "db" || pg.Port != 5433 || pg.User != "us er" || pg.Password != awkward || pg.Database != "it's" || pg.TLSConfig == nil {
		t.Errorf("%+v, %v", pg, err)
	}
	if !c.Source.Password.IsZero() || c.Source.Host != "" {
		t.Error("the parts are still there beside dsn")
	}
	for source, want := range map[string]string{
		`dsn: "postgres://h/d", host: db`: "source.host: cannot be combined with source.dsn",
		`user: a`:                         "source.host: is missing",
		`host: db, sslmode: on`:           "source.sslmode: is not one of the choices",
		`host: db, port: 70000`:           "source.port: is above 65535",
		`tables: ["a.*"]`:                 "source.dsn: is missing",
	} {
		if _, err := parse(source); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", source, err, want)
		}
	}
}

func TestAnotherHostaddrIsAnotherServer(t *testing.T) {
	first := NewDSN("host=db hostaddr=127.0.0.1")
	if !sameDatabase(first, first) || sameDatabase(first, NewDSN("host=db hostaddr=127.0.0.2")) {
		t.Error("a reload does not compare hostaddr")
	}
}
