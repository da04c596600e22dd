package config

import "testing"

func TestRedactionLeavesFixedWordsAlone(t *testing.T) {
	const line = `{"component":"relay","code":"postgresql-unreachable","message":"check the password; walrelay check"}`
	for _, password := range []string{"postgres", "password", "walrelay", "component"} {
		c := Default()
		c.Source.DSN = NewDSN("postgres://cdc:" + password + "@h/d")
		if got := c.Redactor().Replace(line); got != line {
			t.Errorf("%s: %s", password, got)
		}
		if got := c.Redactor().Replace("cdc:" + password + "@h password=" + password); got != "cdc:***@h password=***" {
			t.Errorf("%s: %s", password, got)
		}
	}
}
