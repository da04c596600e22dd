package e2e

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// Some services put channel_binding=require into the connection strings that they hand out.
func TestEveryKindOfConnectionCanRequireChannelBinding(t *testing.T) {
	t.Parallel()
	c := newScenario(t, harness.Setting("ssl", "on"))
	dsn := strings.Replace(c.pg.DSN(), "sslmode=disable", "sslmode=require&channel_binding=require", 1)
	c.pg.Exec(outboxSchema)
	c.insertEvents(1, 1)
	c.setAfter(yamlMap{"after": "mark"}).set(yamlMap{"source": yamlMap{"dsn": dsn}, "snapshot": yamlMap{"mode": "initial"}})
	c.catchUp()
	c.expectEachEventOnce(1)
}
