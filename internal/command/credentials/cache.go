package credentials

import (
	"context"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/base/connect"
)

const (
	// fetchTimeout limits a command or a token request. It leaves time for the login within the 15 s of a connection
	// attempt.
	fetchTimeout = 10 * time.Second
	// maxReuse is how long new connections share a token. A revoked token is replaced after this time, before the
	// process counts as unhealthy. It is also the longest pause after a failed renewal.
	maxReuse = time.Minute
)

// token is a bearer token or a set of AWS keys.
type token struct {
	bearer  string
	keys    aws.Credentials
	region  string    // the default for keys
	expires time.Time // zero if unknown; such a token is not reused
}

// cache holds the newest token and decides when to replace it.
type cache struct {
	fetch func(context.Context) (token, error)
	now   func() time.Time
	log   zerolog.Logger

	mu         sync.Mutex // not held during fetch, so a slow server does not delay those who can reuse the token
	token      token
	reuseUntil time.Time
	renewAt    time.Time
	warnings   connect.LogLimiter
}

// get returns the token for a new connection. If renewal fails, it returns the previous token until that expires.
func (c *cache) get(ctx context.Context) (token, error) {
	c.mu.Lock()
	old, now := c.token, c.now()
	if now.Before(c.reuseUntil) {
		c.mu.Unlock()
		return old, nil
	}
	c.renewAt = now.Add(maxReuse)
	if now.Before(old.expires) {
		c.reuseUntil = now.Add(min(old.expires.Sub(now)/2, maxReuse))
		c.renewAt = c.reuseUntil
	}
	c.mu.Unlock()

	limited, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	t, err := c.fetch(limited)
	c.mu.Lock()
	defer c.mu.Unlock()
	now = c.now()
	if err != nil {
		if !old.expires.IsZero() && ctx.Err() == nil && c.warnings.Allow(now) {
			c.log.Warn().Err(err).Time("expires", old.expires).Msg("cannot renew the credentials")
		}
		if now.Before(old.expires) {
			return old, nil
		}
		return token{}, err
	}
	c.token, c.reuseUntil = t, time.Time{}
	if half := t.expires.Sub(now) / 2; half > 0 {
		c.reuseUntil, c.renewAt = now.Add(min(half, maxReuse)), now.Add(half)
	}
	return t, nil
}

// renew replaces the token after half of its lifetime, until ctx ends.
func (c *cache) renew(ctx context.Context) {
	for connect.Sleep(ctx, time.Second) == nil {
		c.mu.Lock()
		due := !c.token.expires.IsZero() && !c.now().Before(c.renewAt)
		c.mu.Unlock()
		if due {
			_, _ = c.get(ctx) // get logs a failure
		}
	}
}

func (c *cache) expires() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.token.expires
}
