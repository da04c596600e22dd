package survey

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/replication"
)

// Warning describes something that works now, but may cause trouble.
type Warning struct {
	Text string
	// Remedy is empty if Text has it.
	Remedy string
	// Subject is the table or topic that Text names. It is empty unless the same warning can concern many.
	Subject string
	// Kind is equal for warnings that differ only in details. If it is empty, they may differ only in their subject.
	Kind string
	// Code is problem.Setup if it is empty.
	Code problem.Code

	// standing is set if it describes a layout that is in use on purpose. It is logged once, and is not in the status.
	standing bool
}

// Warnings returns a Warning without a subject for each text.
func Warnings(texts ...string) []Warning {
	list := make([]Warning, len(texts))
	for i, text := range texts {
		list[i].Text = text
	}
	return list
}

func coded(code problem.Code, list []Warning) []Warning {
	for i := range list {
		list[i].Code = code
	}
	return list
}

func warnAbout(subject, format string, args ...any) Warning {
	return Warning{Text: fmt.Sprintf(format, args...), Subject: subject, Kind: format}
}

// TableError is an error that concerns one table. Its text is that of Err.
type TableError struct {
	Table string
	Err   error
}

func (e *TableError) Error() string { return e.Err.Error() }

// Unwrap returns Err.
func (e *TableError) Unwrap() error { return e.Err }

// aboutTable returns nil if err is nil.
func aboutTable(t replication.Table, err error) error {
	if err == nil {
		return nil
	}
	return &TableError{t.String(), err}
}

// statusWarnings returns the warnings that belong in the status, and logs the new ones among the others.
func (s *Surveyor) statusWarnings(all []Warning) (shown []problem.Problem) {
	var standing []problem.Problem
	for _, w := range all {
		p := problem.Problem{Code: cmp.Or(w.Code, problem.Setup), Warning: true, Text: w.Text, Kind: w.Kind}
		p.Remedy = w.Remedy
		if w.Subject != "" {
			p.Tables = []string{w.Subject}
		}
		if w.standing {
			standing = append(standing, p)
		} else {
			shown = append(shown, p)
		}
	}
	problem.LogNew(s.o.Logger, s.standing, standing)
	s.standing = standing
	return shown
}

// identityWarnings names the published partitioned tables whose new partitions get no replica identity.
func identityWarnings(ctx context.Context, v *Result, published []replication.Table) (warnings []Warning, err error) {
	roots := tablesWith(published, func(t replication.Table) bool {
		return t.Partitioned && t.Identity != replication.IdentityDefault
	})
	if len(roots) == 0 {
		return nil, nil
	}
	indexes, err := usableIndexes(ctx, v.in.Conn, oidsOf(roots))
	if err != nil {
		return nil, err
	}
	for _, oid := range oidsOf(roots) {
		if t := roots[oid]; !slices.ContainsFunc(indexes[oid], func(i uniqueIndex) bool { return i.Primary }) {
			w := warnAbout(t.String(), "partitions do not inherit the replica identity of %s: UPDATE and DELETE on a "+
				"new partition fail until it has its own; a primary key avoids this", t)
			w.standing = true
			warnings = append(warnings, w)
		}
	}
	return warnings, nil
}
