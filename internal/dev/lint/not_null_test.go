package lint_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

// attnotnull looks like a proof that a column has no NULL, and is one only before PostgreSQL 18.
func TestOnlyPackageCatalogsqlReadsAttnotnull(t *testing.T) {
	root := mustRoot(t)
	for _, file := range mustFiles(t, root) {
		if !isProductCode(file) || file == "internal/base/catalogsql/not_null.go" {
			continue
		}
		text, err := os.ReadFile(filepath.Join(root, file))
		if err != nil {
			t.Fatal(err)
		}
		if bytes.Contains(text, []byte("attnotnull")) {
			t.Errorf("%s reads attnotnull; use catalogsql.HasNoNull or catalogsql.RejectsNull", file)
		}
	}
}
