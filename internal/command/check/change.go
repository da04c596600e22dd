package check

import (
	"context"
	"errors"
	"slices"
)

// Change returns the problems that replacing a running configuration with next would add. If next cannot reach both
// servers, or if running is nil, it returns all its problems.
func Change(ctx context.Context, running *Options, next Options) error {
	next.skipRows = true
	report, _ := Run(ctx, next)
	if report.Count(Problem) == 0 {
		return nil
	}
	var known Report
	if running != nil && report.reached(areaPostgres) && report.reached(areaKafka) {
		running.skipRows = true
		known, _ = Run(ctx, *running)
	}
	var added []error
	for _, f := range report {
		same := func(k Finding) bool { return k.Status == f.Status && k.Message == f.Message && k.Remedy == f.Remedy }
		if f.Status == Problem && !slices.ContainsFunc(known, same) {
			text := f.Message
			if f.Remedy != "" {
				text += "; " + f.Remedy
			}
			added = append(added, errors.New(text))
		}
	}
	return errors.Join(added...)
}

func (r Report) reached(area string) bool {
	return slices.ContainsFunc(r, func(f Finding) bool { return f.Area == area && f.Status == OK })
}
