package browser

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
)

const timeout = 2 * time.Minute

// Args are the parameters of a DevTools method.
type Args map[string]any

// Tab is a browser with one tab. It is not safe for concurrent use.
type Tab struct {
	// Faults lists uncaught exceptions and violations of the content security policy.
	Faults []string

	process  *pgserver.Child
	to, from *os.File
	reader   *bufio.Reader
	profile  string
	session  string
	id       int
}

// Start runs $CHROMIUM, or chromium. The caller must Close it. There is no sandbox, so open only trusted pages.
func Start() (*Tab, error) {
	in, to, inErr := os.Pipe()
	from, out, outErr := os.Pipe()
	profile, err := os.MkdirTemp("", "walrelay-chromium-")
	if err := cmp.Or(inErr, outErr, err); err != nil {
		return nil, err
	}
	t := &Tab{to: to, from: from, reader: bufio.NewReader(from), profile: profile}
	cmd := exec.Command(cmp.Or(os.Getenv("CHROMIUM"), "chromium"), "--headless", "--remote-debugging-pipe",
		"--no-sandbox", "--no-proxy-server", "--no-first-run", "--disable-gpu", "--disable-dev-shm-usage",
		"--disable-background-networking", "--disable-extensions", "--disable-hang-monitor", "--hide-scrollbars",
		"--ipc-connection-timeout=120", "--password-store=basic", "--user-data-dir="+profile, "about:blank")
	cmd.ExtraFiles, cmd.Env = []*os.File{in, out}, append(os.Environ(), "TMPDIR="+profile)
	t.process, err = pgserver.StartChild(cmd, pgserver.ChildUser{}, syscall.SIGKILL)
	if err = errors.Join(err, in.Close(), out.Close()); err == nil {
		err = t.attach()
	}
	if err != nil {
		t.Close()
		return nil, fmt.Errorf("start Chromium: %w; install chromium, or set CHROMIUM to the program", err)
	}
	return t, nil
}

func (t *Tab) attach() error {
	var r struct{ TargetID, SessionID string }
	if err := t.Call("Target.createTarget", Args{"url": "about:blank"}, &r); err != nil {
		return err
	}
	if err := t.Call("Target.attachToTarget", Args{"targetId": r.TargetID, "flatten": true}, &r); err != nil {
		return err
	}
	t.session = r.SessionID
	return cmp.Or(t.Call("Runtime.enable", Args{}, nil), t.Call("Log.enable", Args{}, nil),
		t.Call("Emulation.setFocusEmulationEnabled", Args{"enabled": true}, nil))
}

// Close kills the browser and removes its files, as far as possible.
func (t *Tab) Close() {
	if t.process != nil && t.process.Running() {
		_ = syscall.Kill(-t.process.PID(), syscall.SIGKILL)
		<-t.process.Done()
	}
	_, _, _ = t.to.Close(), t.from.Close(), os.RemoveAll(t.profile)
}

// Call calls a method and decodes its result, unless that is nil.
func (t *Tab) Call(method string, args Args, result any) error {
	t.id++
	request, err := json.Marshal(Args{"id": t.id, "sessionId": t.session, "method": method, "params": args})
	if err = cmp.Or(err, t.from.SetReadDeadline(time.Now().Add(timeout))); err == nil {
		_, err = t.to.Write(append(request, 0))
	}
	for err == nil {
		var m struct {
			ID                    int
			Method                string
			Params, Result, Error json.RawMessage
		}
		line, readErr := t.reader.ReadBytes(0)
		err = cmp.Or(readErr, json.Unmarshal(bytes.TrimRight(line, "\x00"), &m))
		switch {
		case m.Method == "Runtime.exceptionThrown", bytes.Contains(m.Params, []byte(`"source":"security"`)):
			t.Faults = append(t.Faults, string(m.Params))
		case m.ID != t.id:
		case m.Error != nil:
			err = errors.New(string(m.Error))
		default:
			return json.Unmarshal(m.Result, &result)
		}
	}
	return fmt.Errorf("%s: %w", method, err)
}

// Wait evaluates a JavaScript expression until it is truthy, and returns its value as text.
func (t *Tab) Wait(expression string) (string, error) {
	for start := time.Now(); ; time.Sleep(25 * time.Millisecond) {
		late := time.Since(start) > timeout
		var r struct {
			Result struct{ Value, Description string }
		}
		// This fails during a navigation.
		err := t.Call("Runtime.evaluate", Args{"expression": "String((" + expression + ") || '')"}, &r)
		if r.Result.Value != "" {
			return r.Result.Value, nil
		}
		if late {
			return "", errors.Join(fmt.Errorf("timed out waiting for %s %s", expression, r.Result.Description), err)
		}
	}
}

// Resize sets the width of the viewport.
func (t *Tab) Resize(width int) error {
	return t.Call("Emulation.setDeviceMetricsOverride",
		Args{"width": width, "height": 800, "deviceScaleFactor": 1, "mobile": false}, nil)
}

// Screenshot writes the whole page to a PNG file.
func (t *Tab) Screenshot(file string) error {
	var r struct{ Data []byte }
	if err := t.Call("Page.captureScreenshot", Args{"captureBeyondViewport": true}, &r); err != nil {
		return err
	}
	return os.WriteFile(file, r.Data, 0o644)
}
