package pgsetup

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
)

// ClientTool returns the path of the newest installed version of a PostgreSQL client program, such as
// pg_recvlogical, psql or pg_dump. Clients cannot be downloaded: the archives that pgserver uses, and the npm
// packages of the same project, contain only initdb, pg_ctl and postgres.
func ClientTool(name string) (string, error) {
	installed, err := filepath.Glob("/usr/lib/postgresql/*/bin/" + name)
	if err == nil && len(installed) > 0 {
		return slices.Max(installed), nil // by text: every version that still matters has two digits
	}
	path, err := exec.LookPath(name)
	if err != nil {
		return "", fmt.Errorf("find %s: %w: apt-get install postgresql-client", name, err)
	}
	return path, nil
}
