package sandbox

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"syscall"
	"time"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/snapshot"
)

const (
	startTimeout  = time.Minute
	retryInterval = 25 * time.Millisecond
	// stopGrace is how long a process may take to exit after a signal.
	stopGrace = 5 * time.Second
)

var (
	errExited  = errors.New("the connector has exited, and its error is above")
	errReading = errors.New("it is sending existing rows")
)

// start starts the connector, and waits until it streams. It also waits for the existing rows, up to startTimeout, so
// that a test's first insert is not sent as one of them.
func (v *supervisor) start(ctx context.Context) (err error) {
	v.installGuard(ctx)
	cmd := exec.Command(v.o.Executable, append([]string{"run", "-c", v.configFile}, v.o.LogFlags...)...)
	cmd.Env, cmd.Stderr = connectorEnvironment(), v.o.Stderr
	v.reported = ""
	if v.process, err = pgserver.StartChild(cmd, pgserver.ChildUser{}, syscall.SIGKILL); err != nil {
		return err
	}
	page, deadline := "http://"+v.admin+"/", time.Now().Add(startTimeout)
	for err = ready(page); err != nil && time.Now().Before(deadline); err = ready(page) {
		if !v.process.Running() {
			return errExited
		}
		if err := connect.Sleep(ctx, retryInterval); err != nil {
			return err
		}
	}
	if err != nil && !errors.Is(err, errReading) {
		return fmt.Errorf("the connector does not stream after %s: %w; see its log above", startTimeout, err)
	}
	v.streamed = true
	for _, o := range v.config.Outbox {
		v.o.Notify(fmt.Sprintf("the events of %s go to %s", cmp.Or(o.Table, o.Prefix),
			cmp.Or(o.Topic, o.Route.Replacement, "their default topics; walrelay tail shows them")))
	}
	v.o.Notify("the connector is streaming; its status page is " + page)
	return nil
}

// ready returns nil if the connector with this status page streams, and has sent the existing rows.
func ready(page string) error {
	response, err := (&http.Client{Timeout: stopGrace}).Get(page + "status")
	if err != nil {
		return err
	}
	defer response.Body.Close()
	var status struct {
		Phase    connector.Phase
		Snapshot snapshot.Status
	}
	if err := json.NewDecoder(response.Body).Decode(&status); err != nil {
		return fmt.Errorf("read its status: %w", err)
	}
	if status.Phase != connector.PhaseStreaming && status.Phase != connector.PhasePolling {
		return fmt.Errorf("its phase is %s", status.Phase)
	}
	if status.Snapshot.Done < status.Snapshot.Total {
		return errReading
	}
	return nil
}

// stop stops the connector if it is running.
func (v *supervisor) stop() error {
	if v.process == nil {
		return nil
	}
	return v.process.End(syscall.SIGTERM, stopGrace)
}
