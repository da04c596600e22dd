package replication

import (
	"context"
	"crypto/tls"
	"errors"
	"net"

	"github.com/jackc/pgx/v5/pgconn"
)

// Login holds a DSN's first server and its credentials. Never print it.
type Login struct {
	Host           string
	Port           int
	User, Password string
	TLS            bool // the connection is encrypted; set only by WithLogin
}

// LoginOf returns the Login of a parsed DSN.
func LoginOf(c *pgconn.Config) Login {
	return Login{Host: c.Host, Port: int(c.Port), User: c.User, Password: c.Password}
}

// WithLogin calls update with the DSN's Login for each new connection, and uses the user and password that it
// returns. If update fails, the connection fails with ErrAuth.
func WithLogin(update func(context.Context, Login) (Login, error)) ConnOption {
	return func(c *pgconn.Config) {
		initial := LoginOf(c)
		// The hook modifies the configuration, so each connection must be opened with its own copy.
		c.AfterNetConnect = func(ctx context.Context, own *pgconn.Config, conn net.Conn) (net.Conn, error) {
			l := initial
			_, l.TLS = conn.(*tls.Conn)
			l, err := update(ctx, l)
			switch {
			case errors.Is(ctx.Err(), context.Canceled):
				return conn, ctx.Err()
			case err != nil:
				return conn, loginError{err}
			}
			own.User, own.Password = l.User, l.Password
			return conn, nil
		}
	}
}

// loginError is a failure to obtain credentials. Its text includes advice.
type loginError struct{ error }
