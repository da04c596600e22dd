package config

import (
	"strings"
	"testing"
)

func TestAcceptTakesOnlyTheIDsOfRisks(t *testing.T) {
	for entry, want := range map[string]string{
		"patroni-drops-slots":                    "",
		"commits-may-wait":                       "",
		"failover-may-lose-slot":                 "",
		"outbox-children-not-sent:public.a:b c":  "",
		"patroni-drop-slots":                     "did you mean patroni-drops-slots?",
		"Unclean_Elections":                      "did you mean unclean-elections?",
		"setup-warning":                          "is not the id of a ticket",
		"":                                       "is not the id of a ticket",
		"*":                                      "has a wildcard",
		"outbox-children-not-sent:public.*":      "has a wildcard",
		"outbox-children-not-sent:outbox":        "has no schema.table",
		"outbox-children-not-sent: public.a":     "has no schema.table",
		"partitions-added:public.orders":         "walrelay dismiss",
		"changes-dropped":                        "walrelay dismiss",
		"topic-stale":                            "walrelay dismiss",
		"unclean-elections, patroni-drops-slots": "is not the id of a ticket",
	} {
		v := &validator{Problems: &Problems{}, at: func(string) location { return location{} }}
		v.accept([]string{entry})
		if err := v.err(); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", entry, err, want)
		}
	}
}
