package config

import "testing"

func TestProductionsNamesNeedNoSecret(t *testing.T) {
	env := func(name string) (string, bool) {
		if name == "LIVE" {
			t.Error("the variable of a secret is read")
		}
		return "cdc", name == "NAME"
	}
	for file, want := range map[string]ProductionNames{
		"": {},
		"source: {dsn: 'postgres://cdc:${file:/run/pw}@db/shop'}":      {Role: "cdc"},
		"source: {dsn: 'postgres://db:5432/shop?user=cdc'}":            {Role: "cdc"},
		"source: {dsn: 'host=db user=${NAME} password=${LIVE}'}":       {Role: "cdc"},
		"source: {dsn: '${LIVE}', publication: '${UNSET}'}":            {},
		"x-a: &a {user: u}\nsource: {<<: *a, publication: null}":       {Role: "u"},
		"source: {publication: '${NAME}', publication-mode: existing}": {Publication: "cdc", Existing: true},
	} {
		if got := ReadProductionNames([]byte(file), env); got != want {
			t.Errorf("%s: %+v", file, got)
		}
	}
}
