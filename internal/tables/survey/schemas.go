package survey

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/schema"
)

// checkSchemas fills in p.Schemas and p.NotForConnect.
func (s *Surveyor) checkSchemas(ctx context.Context, v *Result, p *Preview) error {
	o, d := s.o.Router, s.o.Router.Debezium
	truncatesWithSchema := d != nil && d.Schemas && d.Truncates != router.TruncatesNone
	if o.Encoding.Registry == nil && !truncatesWithSchema {
		return nil
	}
	p.NotForConnect = map[string][]string{}
	var oids []uint32
	for _, t := range p.Tables {
		if !slices.ContainsFunc(p.SetAside, func(a SetAside) bool { return a.Table == t.String() }) {
			oids = append(oids, t.OID)
		}
	}
	described, err := replication.Describe(ctx, v.in.Conn, oids)
	if err != nil {
		return err
	}
	for _, t := range p.Tables {
		if described[t.OID] == nil {
			continue
		}
		trial, err := s.trialRouter(ctx, v)
		if err != nil {
			return err
		}
		var obstacles []string
		if err = trial.CheckSchemas(described[t.OID]); err == nil && o.Encoding.ConnectAuto {
			obstacles, err = trial.ConnectObstacles(described[t.OID])
		}
		for _, kind := range obstacles {
			p.NotForConnect[kind] = append(p.NotForConnect[kind], t.String())
		}
		if err != nil {
			p.Schemas = append(p.Schemas, aboutTable(t, fmt.Errorf("table %s: %w", t, err)))
		}
		if errors.Is(err, schema.ErrUnavailable) {
			break // every table would wait for the same timeout
		}
	}
	return nil
}
