package credentials

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/aws"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/kafka"
)

// SASL returns the mechanism of kafka.sasl, or nil if there is none. The client calls it for each new connection,
// and again if the broker requires reauthentication.
func (p *Provider) SASL() []sasl.Mechanism {
	scramAuth := authFunc(p, func(s config.SASL, _ token) scram.Auth {
		return scram.Auth{User: s.Username, Pass: s.Password.Reveal()}
	})
	switch p.initial.Kafka.SASL.Mechanism {
	case config.SASLSCRAM256:
		return []sasl.Mechanism{scram.Sha256(scramAuth)}
	case config.SASLSCRAM512:
		return []sasl.Mechanism{scram.Sha512(scramAuth)}
	case config.SASLPlain:
		return []sasl.Mechanism{plain.Plain(authFunc(p, func(s config.SASL, _ token) plain.Auth {
			return plain.Auth{User: s.Username, Pass: s.Password.Reveal()}
		}))}
	case config.SASLOAuthBearer:
		return []sasl.Mechanism{oauth.Oauth(authFunc(p, func(s config.SASL, t token) oauth.Auth {
			return oauth.Auth{Token: t.bearer, Extensions: s.Extensions}
		}))}
	case config.SASLAWSMSKIAM:
		return []sasl.Mechanism{aws.ManagedStreamingIAM(authFunc(p, func(_ config.SASL, t token) aws.Auth {
			k := t.keys
			return aws.Auth{AccessKey: k.AccessKeyID, SecretKey: k.SecretAccessKey, SessionToken: k.SessionToken}
		}))}
	}
	return nil
}

// authFunc returns a mechanism's callback, which passes the current settings and token to build.
func authFunc[A any](p *Provider, build func(config.SASL, token) A) func(context.Context) (A, error) {
	return func(ctx context.Context) (none A, _ error) {
		var t token
		c, err := p.current()
		if err == nil {
			t, err = p.kafka.get(ctx)
		}
		if _, ok := errors.AsType[outageError](err); ok {
			return none, cmp.Or(ctx.Err(), err) // it is retried, also at the start
		}
		if err != nil {
			return none, cmp.Or(ctx.Err(), fmt.Errorf("%w: %w", kafka.ErrNoCredentials, err))
		}
		return build(c.Kafka.SASL, t), nil
	}
}

// kafkaToken fetches the token for kafka.sasl. It is empty for mechanisms that use a password.
func kafkaToken(ctx context.Context, c config.Config) (token, error) {
	host, _, _ := net.SplitHostPort(c.Kafka.Brokers[0]) // validated by config
	switch s := c.Kafka.SASL; {
	case s.Mechanism == config.SASLAWSMSKIAM:
		return awsKeys(ctx, host, s)
	case s.IAM == config.IAMAzure:
		return azureToken(ctx, cmp.Or(s.Scope, "https://"+host+"/.default"))
	case s.IAM == config.IAMGCP:
		return googleKafkaToken(ctx, s.Username)
	case s.TokenURL != "":
		return clientCredentialsToken(ctx, "kafka.sasl", s)
	case len(s.TokenCommand) > 0:
		bearer, err := runCommand(ctx, "kafka.sasl.token-command", s.TokenCommand)
		return token{bearer: bearer, expires: jwtExpiry(bearer)}, err
	default:
		return token{bearer: s.Token.Reveal()}, nil
	}
}
