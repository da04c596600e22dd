package postgres

import (
	"io"
	"net"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

func TestOnlyAnIdleSessionIsKeptAlive(t *testing.T) {
	const done, query = "C\x00\x00\x00\x08SET\x00", "Q\x00\x00\x00\x05\x00"
	for name, tt := range map[string]struct {
		answer     io.Reader
		next, want string
	}{
		"idle":               {strings.NewReader(done + readyAndIdle), "", flush + flush},
		"read in pieces":     {iotest.OneByteReader(strings.NewReader(done + readyAndIdle)), "", flush + flush},
		"logging in":         {strings.NewReader(""), "", ""},
		"in a transaction":   {strings.NewReader(readyAndIdle + done + "Z\x00\x00\x00\x05T"), "", ""},
		"during a statement": {strings.NewReader(readyAndIdle), query, query},
	} {
		synctest.Test(t, func(t *testing.T) {
			near, far := net.Pipe()
			conn := newKeptConn(tt.answer, near)
			time.AfterFunc(keepaliveInterval*5/2, func() { near.Close() })
			go func() {
				_, err := io.ReadAll(conn)
				if err == nil && tt.next != "" {
					_, err = io.WriteString(conn, tt.next)
				}
				if err != nil {
					t.Error(err)
				}
			}()
			if got, err := io.ReadAll(far); err != nil || string(got) != tt.want {
				t.Errorf("%s: the server got %q, want %q; error %v", name, got, tt.want, err)
			}
		})
	}
}

func TestPoolersAndWalsendersGetNoKeepalives(t *testing.T) {
	for name, option := range map[string]func(*pgconn.Config){
		"pooler":    ThroughPooler,
		"walsender": func(c *pgconn.Config) { c.RuntimeParams["replication"] = "database" },
	} {
		c := &pgconn.Config{RuntimeParams: Defaults()}
		option(c)
		if KeepAlive(c); c.BuildFrontend != nil {
			t.Errorf("a %s gets them", name)
		}
	}
}
