package catalogsql

import (
	"crypto/md5"
	"encoding/base64"
)

// HashColumn returns a name as the query for checkpoint.Member.Columns has it.
func HashColumn(name string) string {
	sum := md5.Sum([]byte(name))
	return base64.StdEncoding.EncodeToString(sum[:3])
}
