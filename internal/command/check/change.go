package check

import (
	"context"
	"errors"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
)

// Change returns the problems that keep next from replacing a running configuration: those that it would add, unless a
// start tolerates them. If next cannot reach both servers, or if running is nil, old problems count too.
func Change(ctx context.Context, running *Options, next Options) error {
	start := &recordedStart{Start: next.Start}
	next.Start, next.skipRows = start, true
	report, _ := Run(ctx, next)
	tolerated := start.tolerated(&next)
	problems := slices.DeleteFunc(slices.Clone(report), func(f Finding) bool { return f.Status != Problem || tolerated(f) })
	if len(problems) == 0 {
		return nil
	}
	var known Report
	if running != nil && report.reached(areaPostgres) && report.reached(areaKafka) {
		running.skipRows = true
		known, _ = Run(ctx, *running)
	}
	var added []error
	for _, f := range problems {
		same := func(k Finding) bool { return k.Status == f.Status && k.Message == f.Message && k.Remedy == f.Remedy }
		if !slices.ContainsFunc(known, same) {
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

// recordedStart keeps what a dry run has found out about the tables.
type recordedStart struct {
	Start
	checkpoint checkpoint.Checkpoint
	preview    survey.Preview
}

// Tables implements Start.
func (s *recordedStart) Tables(
	ctx context.Context, conn *replication.Conn, f replication.Facts,
) (_ survey.Preview, err error) {
	s.checkpoint = f.Checkpoint
	s.preview, err = s.Start.Tables(ctx, conn, f)
	return s.preview, err
}

// tolerated returns a function that reports whether a start streams in spite of a problem. Such a problem concerns only
// some tables, and the status then shows it with its fix (DESIGN, invariant 11).
func (s *recordedStart) tolerated(o *Options) func(Finding) bool {
	mistakes, needed := map[string]bool{}, s.tableTopics(o)
	for _, a := range s.preview.SetAside {
		mistakes[a.Table] = a.RefusesEdit()
	}
	return func(f Finding) bool {
		if s.checkpoint.IsZero() { // a first start refuses more
			return false
		}
		switch f.ID {
		case "table-set-aside":
			return !mistakes[f.subject]
		case "table-unreadable", "key-schema-denied", "warehouse-table-keyless", "keyless-table-compacted":
			return true
		case "topic-denied", "topic-missing", "topic-rejected": // the whole stream would wait for any other topic
			byCaptured, ofTable := needed[f.subject]
			return ofTable && !byCaptured
		}
		return false
	}
}

// tableTopics maps the topic of each selected table to whether a table that is captured already needs it.
func (s *recordedStart) tableTopics(o *Options) map[string]bool {
	topics := map[string]bool{}
	for _, t := range s.preview.Tables {
		if !o.isOutbox(t.String()) {
			topic := s.preview.TableTopic(t.Schema, t.Name)
			member, known := s.checkpoint.Members[t.String()]
			captured := known && checkpoint.IsCaptured(member)
			topics[topic] = topics[topic] || captured
		}
	}
	return topics
}
