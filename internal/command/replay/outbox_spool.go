package replay

import (
	"os"

	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/replication"
)

// spoolMemory is how much of a rowSpool stays in memory.
const spoolMemory = 16 << 20

// rowSpool keeps rows in their order, in an unlinked temporary file.
type rowSpool struct {
	spill *fold.Spill // only its first part is used
	entry []byte
}

func newRowSpool() *rowSpool {
	return &rowSpool{spill: fold.NewSpill(os.TempDir(), spoolMemory*fold.Fan, 0)}
}

// clear removes all rows, and their file.
func (s *rowSpool) clear() error { return s.spill.Close() }

func (s *rowSpool) add(row replication.Tuple) error {
	s.entry = s.entry[:0]
	for _, v := range row {
		s.entry = fold.AppendBytes(append(s.entry, byte(v.Kind)), v.Text)
	}
	return s.spill.Add(0, s.entry)
}

// each passes the rows to visit. A row is valid during the call.
func (s *rowSpool) each(visit func(replication.Tuple) error) error {
	var row replication.Tuple
	return s.spill.Parts[0].Each(func(entry []byte) error {
		for row = row[:0]; len(entry) > 0; {
			v := replication.Value{Kind: replication.ValueKind(entry[0])}
			v.Text, entry = fold.CutBytes(entry[1:])
			if v.Kind == replication.ValueNull {
				v.Text = nil
			}
			row = append(row, v)
		}
		return visit(row)
	})
}
