package pastwal

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/checkpoint"
)

func TestAPassEndsIfTheServerIsSilent(t *testing.T) {
	cfg, err := pgconn.ParseConfig("host=127.0.0.1 sslmode=disable")
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer far.Close()
		go func() { _, _ = io.Copy(io.Discard, far) }() // a proxy that accepts everything
		cfg.DialFunc = func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }
		conn, err := pgconn.Construct(&pgconn.HijackedConn{Conn: near, Config: cfg})
		if err != nil {
			t.Fatal(err)
		}
		p, began := &pass{conns: []*connection{{PgConn: conn}}, ends: []checkpoint.LSN{100}}, time.Now()
		if err := p.run(t.Context()); !errors.Is(err, errSilent) || time.Since(began) != answerTimeout {
			t.Errorf("the pass ended after %s with %v", time.Since(began), err)
		}
		<-conn.CleanupDone()
	})
}

func TestAPassStartsWithAShortRangeIfThatCostsLittle(t *testing.T) {
	const from, size = 10*pageBoundary + 40, 2 * pageBoundary
	for name, tt := range map[string]struct {
		behind, size checkpoint.LSN
		ends, want   []checkpoint.LSN
	}{
		"long range":       {size, size, []checkpoint.LSN{50 * size}, []checkpoint.LSN{12 * pageBoundary, 50 * size}},
		"much old WAL":     {size + 1, size, []checkpoint.LSN{50 * size}, []checkpoint.LSN{50 * size}},
		"short range":      {0, size, []checkpoint.LSN{from + size}, []checkpoint.LSN{from + size}},
		"less than a page": {0, 512, []checkpoint.LSN{50 * size}, []checkpoint.LSN{50 * size}},
	} {
		if got := withShortStart(from, tt.ends, tt.behind, tt.size); !slices.Equal(got, tt.want) {
			t.Errorf("%s: the ranges end at %v, want %v", name, got, tt.want)
		}
	}
}

func TestTwoReadersSplitOnlyABacklogOfOneRangeFurther(t *testing.T) {
	const mib = 1 << 20
	for name, tt := range map[string]struct {
		end, behind checkpoint.LSN
		want        []checkpoint.LSN
	}{
		"one range":        {100 * mib, 0, []checkpoint.LSN{16 * mib, 40 * mib, 100 * mib}},
		"two ranges":       {400 * mib, 0, []checkpoint.LSN{16 * mib, 200 * mib, 400 * mib}},
		"much old WAL":     {100 * mib, 60 * mib, []checkpoint.LSN{100 * mib}},
		"too much old WAL": {100 * mib, 70 * mib, nil},
	} {
		if got := new(pass).ranges(tt.end, tt.behind, inTandem, maxRange); !slices.Equal(got, tt.want) {
			t.Errorf("%s: the ranges end at %v, want %v", name, got, tt.want)
		}
	}
}
