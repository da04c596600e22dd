package checkpoint

import (
	"bytes"
	"compress/gzip"
	"encoding/json/v2"
	"io"
)

// SchemaColumn is a column as the last schema-change record of its table described it. The stored names are short
// because the state record has every column of every table.
type SchemaColumn struct {
	Name     string `json:"n"`
	Type     string `json:"t"`
	Nullable bool   `json:"o,omitempty"`
	Key      bool   `json:"k,omitempty"`
}

// Schemas holds the columns of tables, by schema.table. The slices are immutable.
type Schemas = map[string][]SchemaColumn

func setSchema(s Schemas, table string, columns []SchemaColumn) { s[table] = columns }

// maxPlainSchemas is the size up to which schemas stay readable in the state record. Beyond it they are compressed.
// They are its largest part, and the Kafka client applies max.message.bytes before its own compression.
const maxPlainSchemas = 64 << 10

// compressSchemas moves large schemas to the field schemas_gzip.
func (r *stateRecord) compressSchemas() {
	text := encode(nil, r.Schemas)
	if len(text) <= maxPlainSchemas {
		return
	}
	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	_, _ = w.Write(text) // writing to memory cannot fail
	_ = w.Close()
	r.Schemas, r.Compressed = nil, compressed.Bytes()
}

func (r *stateRecord) decompressSchemas() error {
	if r.Compressed == nil {
		return nil
	}
	reader, err := gzip.NewReader(bytes.NewReader(r.Compressed))
	if err != nil {
		return err
	}
	text, err := io.ReadAll(reader)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, &r.Schemas, decodeOptions)
}

// Counts holds the number of changes that a source transaction has sent to each topic.
type Counts struct {
	Topics map[string]uint64 `json:"topics"`
	// Partial means that counting began after a part of the transaction was delivered.
	Partial bool `json:"partial,omitempty"`
	// Collections replaces Topics for Debezium's transaction records: the number of events by schema.table.
	Collections map[string]uint64 `json:"collections,omitempty"`
}
