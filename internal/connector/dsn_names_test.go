package connector

import (
	"errors"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/replication"
)

// The errors of a connection name source.dsn, which the other connectors replace.
func TestAnInvalidDSNIsReportedUnderItsOwnKey(t *testing.T) {
	const invalid = "postgres://user@host:port/database"
	var spec Spec
	spec.Snapshot.ReplicaDSN = invalid
	for key, open := range map[string]replication.Connector{
		"snapshot.dsn":       spec.Replica(),
		"source.primary-dsn": replication.NewPrimaryConnector(invalid, "", "test"),
	} {
		_, err := open(t.Context())
		if !errors.Is(err, replication.ErrDSN) || !strings.Contains(err.Error(), key+" is not a valid") ||
			strings.Contains(err.Error(), "source.dsn") {
			t.Errorf("%s: got %v", key, err)
		}
	}
}
