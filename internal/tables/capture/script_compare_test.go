package capture

import (
	"context"
	"io"

	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/audit"
)

// compareTables is the audit.Compare of a script.
func (s *script) compareTables(_ context.Context, tasks []audit.Task, _ *audit.Meter) (list []audit.Result, _ error) {
	if s.result == "" {
		s.comparison = s.job // it runs again once the script has its result
		return nil, nil
	}
	for _, task := range tasks {
		s.tracef("compare %s", task.Table)
		r := audit.Result{Key: task.Table.Key}
		switch s.result {
		case "different":
			r.TableRows, r.Differences = 1, map[string]int64{"differing": 1, "extra": 1}
		case "row-1":
			r.TableRows, r.Differences, r.Keys = 3, map[string]int64{"differing": 1}, fold.AppendBytes(nil, []byte("1"))
		case "expired":
			r.TableRows, r.Unchecked, r.Expired = 3, 2, true
		case "failed":
			return nil, io.EOF
		}
		list = append(list, r)
	}
	return list, nil
}
