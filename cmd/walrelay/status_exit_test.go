package main

import (
	"context"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/relay/admin"
)

// As a container health check, status needs only the address. Its exit code shows whether the connector works.
func TestTheExitCodeOfStatusIsAHealthCheck(t *testing.T) {
	for _, tt := range []struct {
		phase    connector.Phase
		problems []string
		works    bool
		ready    bool // in spite of the problems
	}{
		{connector.PhaseStreaming, nil, true, true}, {connector.PhaseStandby, nil, true, true}, {connector.PhasePolling, nil, true, true},
		{connector.PhaseRetrying, []string{"no connection"}, false, false}, {connector.PhaseCreatingSlot, nil, false, false},
		{connector.PhaseStreaming, []string{"Kafka takes no batch"}, false, false},
		{connector.PhaseStreaming, []string{"a table was renamed"}, false, true},
	} {
		addr := serveAdmin(t, admin.Options{
			Token:  config.NewSecret("t0k3n"),
			Status: func() any { return map[string]any{"name": "shop", "phase": tt.phase, "problems": tt.problems} },
			Ready: func() (string, error) {
				if tt.ready {
					return connector.RoleOf(tt.phase), nil
				}
				return connector.RoleOf(tt.phase), connector.Ready(tt.phase, tt.problems)
			},
			Problems: func() int { return len(tt.problems) },
		})
		file := filepath.Join(t.TempDir(), "walrelay.yaml")
		text := "name: shop\nsource: {dsn: 'postgres://u:${PGPASSWORD}@db/shop'}\nkafka: {brokers: ['${BROKERS}']}\nadmin: {listen: '" + addr + "', token: '${TOKEN}'}\n"
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, token := range []string{"", "t0k3n"} {
			var out strings.Builder
			env := func(name string) (string, bool) { return token, name == "TOKEN" && token != "" }
			a := &app{env: env, stdout: &out, stderr: io.Discard}
			root := newRootCommand(a)
			root.SetArgs([]string{"status", "-c", file})
			cmd, err := root.ExecuteContextC(t.Context())
			if code := a.exit(cmd, err); (code == 0) != tt.works || code > 1 {
				t.Errorf("phase %s, problems %v, token %q: exit code %d, %v, %s", tt.phase, tt.problems, token, code, err, out.String())
			}
		}
	}
}

func TestTheCommandsOfStatusCanBePasted(t *testing.T) {
	addr := serveAdmin(t, admin.Options{Status: func() any {
		report := problem.NewReport([]problem.Problem{
			{Code: problem.Other, Warning: true, Text: "it broke", Command: "walrelay verify -c FILE"},
		})
		return map[string]any{"name": "shop", "phase": connector.PhaseStreaming, "details": report.Details}
	}})
	t.Chdir(t.TempDir())
	if err := os.WriteFile("my shop.yaml", []byte("name: shop\nadmin: {listen: '"+addr+"'}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	// The connector at --addr may not be that of the file.
	for want, flags := range map[string][]string{"verify -c 'my shop.yaml'": nil, "verify -c FILE": {"--addr", addr}} {
		var out strings.Builder
		root := newRootCommand(&app{env: func(string) (string, bool) { return "", false }, stdout: &out, stderr: io.Discard})
		root.SetArgs(append([]string{"status", "-c", "my shop.yaml"}, flags...))
		if err := root.ExecuteContext(t.Context()); err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("want %q, got %v: %s", want, err, &out)
		}
	}
}

// serveAdmin runs the pages of a connector until the test ends, and returns their address.
func serveAdmin(t *testing.T, o admin.Options) string {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	listening, done := make(chan net.Addr, 1), make(chan error, 1)
	o.Listen, o.Logger, o.OnListen = "127.0.0.1:0", zerolog.Nop(), func(a net.Addr) { listening <- a }
	go func() { done <- admin.Run(ctx, o) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return (<-listening).String()
}
