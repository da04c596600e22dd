package check

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/tables/survey"
	wire "github.com/walrelay/walrelay/router/schema"
)

func checkRegistry(ctx context.Context, o Options) []Finding {
	if o.Registry == nil {
		return nil
	}
	s := section{area: "registry"}
	if err := o.Registry.Ping(ctx); err != nil {
		s.add("registry-unreachable", Problem, "%v", err)
	} else {
		s.add("registry-reachable", OK, "the schema registry answers")
		if err := o.Registry.CheckReading(ctx); err != nil {
			s.add("registry-unreadable", Warning, "repairs, verify and tail cannot decode records: %v", err)
		}
	}
	return s.found
}

func (s *section) addSchemas(errs []error) {
	for _, err := range errs {
		f := s.add("schema-not-registrable", Problem, "%v", err)
		if about, ok := errors.AsType[*survey.TableError](err); ok {
			f.subject = about.Table
		}
		if errors.Is(err, wire.ErrIncompatible) {
			f.ID, f.Remedy = "schema-incompatible", advise.IncompatibleSchema
		}
	}
}

func (s *section) addNotForConnect(tables map[string][]string) {
	for _, kind := range slices.Sorted(maps.Keys(tables)) {
		names := wording.List(tables[kind], 1)
		s.add("connect-cannot-read", Warning, "Kafka Connect's converters cannot read the %s of %s", kind, names).Remedy =
			"set format.kafka-connect: always if they read these topics, or else never; " +
				"see docs/reference/formats.md#kafka-connect-sinks"
	}
}
