package credentials

import (
	"cmp"
	"context"
	"errors"
	"net"
	"strconv"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/feature/rds/auth"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// Postgres returns the options for connections to each of config.Config.DSNs.
func (p *Provider) Postgres() []replication.ConnOption {
	options := []replication.ConnOption{replication.WithLogin(p.login)}
	if p.initial.Source.IAM != "" {
		options = append(options, postgres.OnlyTLS)
	}
	return options
}

var errTokenWithoutTLS = errors.New("source.iam sends its token only over TLS, and this connection has none; " +
	"connect over TCP with sslmode=verify-full, or remove source.iam if a proxy logs in for walrelay")

// login updates the user and password of l, which comes from one of the initial DSNs.
func (p *Provider) login(ctx context.Context, l replication.Login) (replication.Login, error) {
	c, err := p.current()
	if err != nil {
		return l, err
	}
	for i, dsn := range p.initial.DSNs() {
		if first := parseLogin(dsn); !sameServer(first, l) || first.User != l.User {
			continue
		}
		// A changed address needs a restart. Until then, the old server must not get the new server's password.
		if current := parseLogin(c.DSNs()[i]); sameServer(current, l) {
			l.User, l.Password = current.User, current.Password
		}
		break
	}
	switch {
	case len(c.Source.PasswordCommand) > 0:
		l.Password, err = runCommand(ctx, "source.password-command", c.Source.PasswordCommand,
			"WALRELAY_DB_HOST="+l.Host, "WALRELAY_DB_PORT="+strconv.Itoa(l.Port), "WALRELAY_DB_USER="+l.User)
	case c.Source.IAM != "" && !l.TLS:
		err = errTokenWithoutTLS
	case c.Source.IAM != "":
		l.Password, err = p.iamPassword(ctx, l)
	}
	return l, err
}

func (p *Provider) iamPassword(ctx context.Context, l replication.Login) (string, error) {
	t, err := p.source.get(ctx)
	if err != nil || p.initial.Source.IAM != config.IAMAWSRDS {
		return t.bearer, err
	}
	region := cmp.Or(awsRegion(l.Host), t.region)
	if region == "" {
		return "", errors.New("source.iam: the host name contains no AWS region; set AWS_REGION")
	}
	// Signing is local, so each connection gets its own token.
	return auth.BuildAuthToken(ctx, net.JoinHostPort(l.Host, strconv.Itoa(l.Port)), region, l.User,
		credentials.StaticCredentialsProvider{Value: t.keys})
}

// sourceToken fetches the token for source.iam.
func sourceToken(ctx context.Context, c config.Config) (token, error) {
	switch c.Source.IAM {
	case config.IAMAzure:
		return azureToken(ctx, "https://ossrdbms-aad.database.windows.net/.default")
	case config.IAMGCP:
		return googleToken(ctx, googleScope+"sqlservice.login", googleScope+"alloydb.login",
			googleScope+"userinfo.email")
	}
	return awsKeys(ctx, parseLogin(c.Source.DSN).Host, config.SASL{})
}

// parseLogin returns the zero Login if dsn is empty or invalid. Parsing also reads ~/.pgpass or PGPASSFILE.
func parseLogin(dsn config.DSN) replication.Login {
	c, err := pgconn.ParseConfig(postgres.RewriteDSN(dsn.Reveal()))
	if err != nil || dsn.IsZero() {
		return replication.Login{}
	}
	return replication.LoginOf(c)
}

func sameServer(a, b replication.Login) bool { return a.Host == b.Host && a.Port == b.Port }
