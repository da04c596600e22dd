package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

func runStatus(t *testing.T, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, errs strings.Builder
	a := &app{env: func(string) (string, bool) { return "", false }, stdout: &out, stderr: &errs}
	cmd := newStatusCommand(a)
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	a.watchStart(cmd)
	cmd.SetArgs(args)
	code = a.exit(cmd, cmd.ExecuteContext(t.Context()))
	return code, out.String(), errs.String()
}

func TestAFleetIsListedWorstFirst(t *testing.T) {
	answers := map[string]string{
		"/ok/status":      `{"name":"ok","phase":"streaming"}`,
		"/slower/status":  `{"name":"slower","phase":"streaming","lag_seconds":2}`,
		"/behind/status":  `{"name":"behind","phase":"streaming","lag_seconds":900}`,
		"/warned/status":  `{"name":"warned","phase":"polling","details":[{"text":"no\tkey\n","warning":true}]}`,
		"/retries/status": `{"name":"retries","phase":"retrying","problems":["refused"],"details":[{"text":"refused"}]}`,
		"/other/status":   `{"status":"up"}`,
		"/locked/readyz":  `{"ready":true,"role":"leader"}`,
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if answers[r.URL.Path] == "" {
			w.WriteHeader(http.StatusUnauthorized)
		}
		_, _ = io.WriteString(w, answers[r.URL.Path])
	}))
	defer server.Close()
	var args []string
	for _, name := range []string{"ok", "locked", "slower", "warned", "behind", "retries", "other"} {
		args = append(args, "--addr", server.URL+"/"+name)
	}
	code, out, stderr := runStatus(t, args...)
	var got []string
	for line := range strings.Lines(out) {
		got = append(got, strings.Join(strings.Fields(line)[:2], " "))
	}
	want := "- unknown, retries not-ready, behind warning, warned warning, slower ok, ok ok, - ok"
	if strings.Join(got, ", ") != want || code != exitFailed || !strings.Contains(stderr, "2 of 7") {
		t.Errorf("exit code %d, %s%s", code, out, stderr)
	}
	code, out, _ = runStatus(t, append(args[:10:10], "-o", "json")...)
	var entries []fleetEntry
	if err := json.Unmarshal([]byte(out), &entries); err != nil || code != 0 || len(entries) != 5 || len(entries[1].Details) != 1 {
		t.Errorf("warnings only: exit code %d, %v, %s", code, err, out)
	}
	for _, bad := range [][]string{{"--addr", server.URL, "--addr", "ftp://x"}, {"--addr", server.URL, "shop.yaml"}} {
		if code, out, _ := runStatus(t, bad...); code != exitUsage || out != "" {
			t.Errorf("%q: exit code %d, %s", bad, code, out)
		}
	}
}

// No connector answers before all have been asked, so one that hangs delays no other.
func TestAFleetIsAskedAtOnce(t *testing.T) {
	const n = 200
	var asked sync.WaitGroup
	asked.Add(n)
	all := make(chan struct{})
	go func() { asked.Wait(); close(all) }()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Done()
		select {
		case <-all:
			_, _ = io.WriteString(w, `{"name":"shop","phase":"streaming"}`)
		case <-r.Context().Done():
		}
	}))
	defer server.Close()
	var args []string
	for i := range n {
		args = append(args, "--addr", fmt.Sprint(server.URL, "/", i))
	}
	if code, out, stderr := runStatus(t, args...); code != 0 || strings.Count(out, "\n") != n {
		t.Errorf("exit code %d, %s", code, stderr)
	}
}

func TestInAFleetATokenGoesOnlyToItsOwnConnector(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
		_, _ = fmt.Fprintf(w, `{"name":"shop-%s","phase":"streaming"}`, name)
	}))
	defer server.Close()
	dir := t.TempDir()
	file := func(name, token string) string {
		path := filepath.Join(dir, name+".yaml")
		text := fmt.Sprintf("name: %s\nadmin: {listen: '%s', token: %s}\n", name, server.Listener.Addr(), token)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	a := file("shop-a", "a")
	_, out, _ := runStatus(t, "-c", a, file("shop-b", "b"), "-c", file("billing", "c"), "-c", dir+"/missing.yaml", "--addr", server.URL)
	for _, want := range []string{"shop-a ok", "shop-b ok", "shop- ok", "served by connector shop-c, not billing", "- unknown"} {
		if !strings.Contains(strings.Join(strings.Fields(out), " "), want) || strings.Count(out, "\n") != 5 {
			t.Errorf("no %q in\n%s", want, out)
		}
	}
	if _, out, _ := runStatus(t, "-c", a, "--addr", server.URL, "--addr", server.URL); strings.Count(out, "shop-a ") != 2 {
		t.Errorf("one file does not provide the token for the addresses:\n%s", out)
	}
}
