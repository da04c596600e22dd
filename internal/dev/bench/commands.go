package main

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

//go:embed commands.sql
var shopSchema string

// growth is the factor between the two sizes of a dimension.
const growth = 10

// shop is the size of the database in the workload commands.
type shop struct{ tables, tenants, columns, records int }

// dimension is what grows between two shops.
type dimension struct {
	name  string
	usual int // its smaller size for a million -rows
	least int
	field func(*shop) *int
}

// listedTables grows like tables, but the file names each table and column.
const listedTables = "listed"

func dimensions() []dimension {
	return []dimension{
		{"tables", 100, 1, func(s *shop) *int { return &s.tables }},
		{listedTables, 100, 1, func(s *shop) *int { return &s.tables }},
		{"tenants", 50, 1, func(s *shop) *int { return &s.tenants }},
		{"columns", 100, 3, func(s *shop) *int { return &s.columns }},
		{"records", 50_000, 1, func(s *shop) *int { return &s.records }},
	}
}

func (o *options) addDimensions(list string) error {
	for name := range strings.SplitSeq(list, ",") {
		if !slices.ContainsFunc(dimensions(), func(d dimension) bool { return d.name == name }) {
			return errors.New("want tables, listed, tenants, columns or records")
		}
		o.vary = append(o.vary, name)
	}
	return nil
}

// commands times each command at two sizes of each dimension. Their costliest statements are saved as commands.txt.
func (b *bench) commands(ctx context.Context) error {
	var statements strings.Builder
	for _, d := range dimensions() {
		if b.vary != nil && !slices.Contains(b.vary, d.name) {
			continue
		}
		size := max(d.usual*b.rows/1_000_000, d.least)
		usual, usualErr := b.tourShop(ctx, d, size)
		large, err := b.tourShop(ctx, d, growth*size)
		if err = errors.Join(usualErr, err); err != nil {
			b.fail(d.name+" in workload commands", err)
		}
		for _, small := range usual.steps {
			b.report.add(b.workload, usual.name, small.name, small.values)
			if i := slices.IndexFunc(large.steps, func(s step) bool { return s.name == small.name }); i >= 0 {
				big := large.steps[i]
				big.values[timesUsualCPU] = big.cpu() / small.cpu()
				b.report.add(b.workload, large.name, big.name, big.values)
				fmt.Fprintf(&statements, "%s, %s\n%s\n", large.name, big.name, big.costliest)
			}
		}
	}
	return cmp.Or(ctx.Err(), os.WriteFile(filepath.Join(b.out, "commands.txt"), []byte(statements.String()), 0o644))
}

// tourShop creates a database, and runs the commands on it. After an error, the tour has the steps up to there.
func (b *bench) tourShop(ctx context.Context, d dimension, size int) (*tour, error) {
	t := &tour{bench: b, name: fmt.Sprint(size, " ", d.name), shop: shop{tables: 10, tenants: 1, columns: 10, records: 1}}
	*d.field(&t.shop) = size
	t.listsTables = d.name == listedTables
	t.in = installation{relay: b.relay(), prefix: b.newName()}
	t.in.config = filepath.Join(b.dir, t.in.prefix+".yaml")
	b.logf("setting up %s", t.name)
	create := fmt.Sprintf(`CALL create_shop(%d, %d, %d, %d)`, t.shop.tables, t.shop.tenants, t.shop.columns, t.shop.records)
	if err := errors.Join(b.kafka.deleteTopics(ctx), b.db.reset(ctx, createRole, shopSchema, create, `VACUUM ANALYZE`)); err != nil {
		return t, err
	}
	for _, part := range []func(context.Context) error{t.setUp, t.whileStopped, t.whileRunning, t.repair, t.migrate} {
		if err := part(ctx); err != nil {
			return t, fmt.Errorf("%s: %w", t.name, err)
		}
	}
	return t, nil
}
