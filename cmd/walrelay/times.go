package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/pflag"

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

// durationValue is a flag that takes every duration that the file takes.
type durationValue time.Duration

// addDurationFlag replaces flags.DurationVar, which knows neither days nor weeks.
func addDurationFlag(flags *pflag.FlagSet, d *time.Duration, name string, value time.Duration, usage string) {
	*d = value
	flags.Var((*durationValue)(d), name, usage)
}

// Set implements pflag.Value.
func (d *durationValue) Set(s string) error {
	parsed, err := config.ParseDurationFlag(s)
	if err != nil {
		return fmt.Errorf("it %w; write for example 30s, 5min or 2w", err)
	}
	*d = durationValue(parsed)
	return nil
}

// String implements pflag.Value. The help shows no default of "0".
func (d *durationValue) String() string {
	if *d == 0 {
		return "0"
	}
	return time.Duration(*d).String()
}

// Type implements pflag.Value.
func (*durationValue) Type() string { return "duration" }
