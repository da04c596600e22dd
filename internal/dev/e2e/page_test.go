package e2e

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil/promlint"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestTheStatusPageShowsOnlyTheConnectorsOwnRecords(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY, v text)")
	c.set(yamlMap{"admin": yamlMap{"listen": "127.0.0.1:0", "token": "t0k3n"}})
	c.start()
	c.pg.Exec("INSERT INTO t VALUES (1, 'ada')")
	wait := func(path, token, want string) (text string) {
		t.Helper()
		harness.WaitFor(t, path+" to show "+want, harness.DefaultTimeout, func() (bool, error) {
			req, err := http.NewRequest(http.MethodGet, c.proc.Admin().URL()+path, nil)
			if err != nil {
				return false, err
			}
			req.Header.Set("Authorization", "Bearer "+token)
			resp, err := http.DefaultClient.Do(req)
			if err != nil {
				return false, nil // the server's timeouts can expire on a busy machine
			}
			defer resp.Body.Close()
			body, err := io.ReadAll(resp.Body)
			text = string(body)
			return err == nil && strings.Contains(text, want), nil
		})
		return text
	}
	wait("/", "", "<!doctype html>")
	wait("/page/records", "", "send admin.token")
	for _, want := range []string{
		`"delivered":`, `"source_connected":1`, `"kafka_connected":1`, `"last_record_timestamp_seconds":1`,
	} {
		wait("/page/state", "t0k3n", want)
	}
	wait("/page/records?name=t", "t0k3n", `v="ada"`)
	wait("/page/records?name=_walrelay."+c.name, "t0k3n", "has written no records there")
	// This is the linter of promtool check metrics.
	problems, err := promlint.New(strings.NewReader(wait("/metrics", "t0k3n", "walrelay_slot_wal_limit_bytes +Inf"))).Lint()
	if err != nil || len(problems) > 0 {
		t.Error(problems, err)
	}
	c.stop()
}
