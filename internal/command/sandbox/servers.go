package sandbox

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/sr/srfake"

	"github.com/walrelay/walrelay/internal/command/demo"
	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
)

// Without a command, the addresses are fixed, so that an application's settings can name them. The ports differ from
// the usual ones, which the developer's own servers may have.
const (
	postgresPort  = 15432
	kafkaPort     = 19092
	registryPort  = 18081
	adminPort     = 18642 // of the first connector; the others follow
	fixedPassword = "secret"
)

// servers are the servers of one run.
type servers struct {
	dsn, broker         string
	registry            string   // empty without a registry format
	admins, configFiles []string // one for each connector
	kafka               *kfake.Cluster

	reserved pgserver.Ports
	closers  []func() error
}

// start starts the servers that the files need. The caller must call close, also after an error.
func (s *servers) start(ctx context.Context, o Options, files []File) error {
	dir, err := demo.MakeTempDir("walrelay-dev-")
	if err != nil {
		return err
	}
	s.closers = append(s.closers, s.reserved.Close, func() error { return os.RemoveAll(dir) })
	ports, err := s.choosePorts(o, len(files))
	if err != nil {
		return err
	}
	for i, f := range files {
		name := "walrelay"
		if len(files) > 1 {
			name = f.config.Name
		}
		s.configFiles = append(s.configFiles, filepath.Join(dir, name+".yaml"))
		s.admins = append(s.admins, loopback(ports[adminPort+i]))
	}
	// Like Kafka by default, the broker creates a topic for an application that asks before the first record.
	s.kafka, err = demo.StartKafka(ctx, kfake.Ports(ports[kafkaPort]),
		kfake.AllowAutoTopicCreation(), kfake.DefaultNumPartitions(files[0].config.Topics.Partitions))
	if err != nil {
		return err
	}
	s.closers = append(s.closers, func() error { s.kafka.Close(); return nil })
	s.broker = s.kafka.ListenAddrs()[0]
	if slices.ContainsFunc(files, func(f File) bool { return f.config.Format.UsesRegistry() }) {
		if err := s.startRegistry(loopback(ports[registryPort])); err != nil {
			return err
		}
	}
	if o.DSN != "" {
		return s.useDatabase(ctx, o.DSN)
	}
	return s.startPostgres(ctx, o, pgserver.Options{Dir: filepath.Join(dir, "postgres"), Port: ports[postgresPort]})
}

// choosePorts maps each fixed port to the one that is used. If one is taken, none is used: an application must not get
// the database of one run and the broker of another.
func (s *servers) choosePorts(o Options, connectors int) (map[int]int, error) {
	fixed := []int{kafkaPort, postgresPort, registryPort}
	for i := range connectors {
		fixed = append(fixed, adminPort+i)
	}
	chosen, err := s.reserved.Reserve(len(fixed))
	if err != nil {
		return nil, err
	}
	if len(o.Command) == 0 {
		if err := verifyFree(fixed); err != nil {
			o.Notify(fmt.Sprintf("warning: %v; another walrelay dev may be running, so this one has other ports", err))
		} else {
			chosen = fixed
		}
	}
	ports := map[int]int{}
	for i, port := range fixed {
		ports[port] = chosen[i]
	}
	return ports, nil
}

func verifyFree(ports []int) error {
	for _, port := range ports {
		l, err := net.Listen("tcp", loopback(port))
		if err != nil {
			return err
		}
		if err := l.Close(); err != nil {
			return err
		}
	}
	return nil
}

func loopback(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

func (s *servers) startRegistry(addr string) error {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return fmt.Errorf("start the schema registry: %w", err)
	}
	server := &httptest.Server{Listener: l, Config: &http.Server{Handler: srfake.NewRegistry().Handler()}}
	server.Start()
	s.closers = append(s.closers, func() error { server.Close(); return nil })
	s.registry = server.URL
	return nil
}

func (s *servers) startPostgres(ctx context.Context, o Options, server pgserver.Options) error {
	server.Major, server.English, server.Notify = o.Major, true, o.Notify
	if len(o.Command) == 0 {
		server.Password = fixedPassword
	}
	db, err := demo.StartPostgresWith(ctx, server, o.Notify)
	if err != nil {
		return fmt.Errorf("start PostgreSQL: %w", err)
	}
	s.closers = append(s.closers, db.Close)
	dsn, _, err := demo.CreateDatabase(ctx, db.DSN(), "dev")
	// SQLAlchemy rejects the scheme postgres, and with asyncpg the parameter sslmode.
	s.dsn = strings.NewReplacer("postgres://", "postgresql://", "?sslmode=disable", "").Replace(dsn)
	return err
}

// close stops the servers, and removes their files.
func (s *servers) close() (err error) {
	for _, closer := range slices.Backward(s.closers) {
		err = errors.Join(err, closer())
	}
	return err
}
