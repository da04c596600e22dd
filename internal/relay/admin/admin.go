package admin

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/config"
)

// Options configures the server. Its functions are called concurrently.
type Options struct {
	Listen   string        // host:port; empty turns the server off
	Token    config.Secret // bearer token required by all endpoints except /healthz and /readyz; empty: none
	Gatherer prometheus.Gatherer
	Status   func() any   // encoded as JSON by /status
	Healthy  func() error // nil while the process can recover by itself; otherwise /healthz is 503
	// Ready returns the instance's role, and an error if it is not ready. /readyz is then 503.
	Ready func() (role string, err error)
	// Problems, if not nil, counts the problems of Status. A ready instance can have some.
	Problems func() int
	Logger   zerolog.Logger

	// Profiles serves Go's profiles, behind the token.
	Profiles bool

	// Page, if not nil, registers the status page. protect makes a handler require the token.
	Page func(mux *http.ServeMux, protect func(http.Handler) http.Handler)

	// OnListen, if not nil, is called with the bound address, which is useful with port 0.
	OnListen func(net.Addr)
}

const (
	// A standby on the same machine has the same configuration, so the address is in use until the leader exits.
	// Retries are cheap, and frequent enough to make a takeover visible quickly.
	retryFirst = 250 * time.Millisecond
	retryMax   = 5 * time.Second

	// shutdownTimeout limits the wait for requests in flight. They take milliseconds, and a hanging scraper must
	// not delay the exit.
	shutdownTimeout = 2 * time.Second
)

// Run serves until ctx is done and then returns nil. It returns immediately if Listen is empty.
//
// If the address is in use, Run logs that once and keeps retrying, because it is no reason to stop the connector.
// It returns any other listen error, such as an invalid address or a forbidden port.
func Run(ctx context.Context, o Options) error {
	if o.Listen == "" {
		return nil
	}
	listener, err := listen(ctx, o)
	if err != nil || listener == nil {
		return err
	}
	o.Logger.Info().Stringer("address", listener.Addr()).Msg(logmsg.AdminListening)
	if o.OnListen != nil {
		o.OnListen(listener.Addr())
	}
	return serve(ctx, newServer(o), listener)
}

// listen opens the address, waiting for it to become free. It returns nil, nil
// when ctx ended first.
func listen(ctx context.Context, o Options) (net.Listener, error) {
	var lc net.ListenConfig
	backoff := connect.Backoff{Initial: retryFirst, Max: retryMax}
	for waited := false; ; {
		l, err := lc.Listen(ctx, "tcp", o.Listen)
		switch {
		case err == nil:
			if waited {
				o.Logger.Info().Str("address", o.Listen).Msg("admin address became free")
			}
			return l, nil
		case ctx.Err() != nil:
			return nil, nil
		case !errors.Is(err, syscall.EADDRINUSE):
			return nil,
				fmt.Errorf("listen on admin.listen: %w; correct the address, or set it to \"\" to turn the server off",
					err)
		case !waited:
			waited = true
			o.Logger.Warn().Str("address", o.Listen).Err(err).
				Str("hint",
					"another process uses it, perhaps a second walrelay; the admin endpoints are unavailable until "+
						"it is free or you change admin.listen").
				Msg(logmsg.AdminAddressInUse)
		}
		if backoff.Wait(ctx) != nil {
			return nil, nil
		}
	}
}

// newServer sets every timeout. The server is often widely reachable, and slow clients must not pile up connections
// in the streaming process.
func newServer(o Options) *http.Server {
	return &http.Server{
		Handler:           newHandler(o),
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       10 * time.Second,
		WriteTimeout:      30 * time.Second,
		IdleTimeout:       time.Minute,
		MaxHeaderBytes:    16 << 10,
	}
}

// serve runs the server until ctx is done. It then stops accepting connections, waits up to shutdownTimeout for
// requests in flight, and closes the rest.
func serve(ctx context.Context, server *http.Server, listener net.Listener) error {
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(listener) }()
	select {
	case err := <-failed:
		return fmt.Errorf("serve admin pages: %w", err)
	case <-ctx.Done():
	}
	// ctx is done, so requests in flight need their own deadline.
	shutdownCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
	defer cancel()
	if server.Shutdown(shutdownCtx) != nil {
		_ = server.Close() // all endpoints are read-only
	}
	<-failed
	return nil
}
