package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/walrelay/walrelay/internal/command/tail"
	"github.com/walrelay/walrelay/internal/config"
)

// parseTime parses RFC 3339, a time as psql or a log prints it, a date, or a duration before now. A date begins at
// midnight UTC. A time of day needs its zone: a wrong guess would replay other hours.
func parseTime(flag, s string) (time.Time, error) {
	if s == "" {
		return time.Time{}, nil
	}
	if strings.HasPrefix(s, tail.SentPrefix) {
		return time.Time{}, &exitError{exitUsage, fmt.Errorf("%s %q is when a record was sent, which is after its commit; "+
			"pass the record's position to --from-lsn or --to-lsn instead", flag, s)}
	}
	if ago, err := config.ParseDuration(s); err == nil && ago > 0 {
		return time.Now().Add(-ago.Std()), nil
	}
	text := strings.Replace(strings.ToUpper(strings.TrimSpace(s)), " ", "T", 1)
	text = strings.NewReplacer(" ", "", "UTC", "Z", "GMT", "Z").Replace(text)
	if t, err := time.Parse(time.DateOnly, text); err == nil {
		return t, nil
	}
	reason := "is not a time"
	for _, clock := range []string{"2006-01-02T15:04:05", "2006-01-02T15:04"} {
		for _, zone := range []string{"Z07:00", "Z07", "Z0700"} {
			if t, err := time.Parse(clock+zone, text); err == nil {
				return t, nil
			}
		}
		if _, err := time.Parse(clock, text); err == nil {
			reason = "has no time zone"
		}
	}
	return time.Time{}, &exitError{exitUsage,
		fmt.Errorf("%s %q %s; write for example 2026-12-01T08:00:00Z, or 1h for an hour ago", flag, s, reason)}
}
