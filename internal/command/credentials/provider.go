package credentials

import (
	"context"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/config"
)

// Provider supplies the credentials of one connector. It is safe for concurrent use.
type Provider struct {
	initial       config.Config
	source, kafka *cache
	registry      *cache // not renewed in advance, because only a new schema needs it
	expiry        *prometheus.Desc
}

// New returns the Provider for c. It contacts nothing until the first connection.
func New(c config.Config, log zerolog.Logger) *Provider {
	p := &Provider{initial: c, expiry: prometheus.NewDesc("walrelay_credentials_expire_timestamp_seconds",
		"When the token or client certificate for new connections expires. Absent if that is unknown.",
		[]string{"target", "kind"}, nil)}
	newCache := func(target string, fetch func(context.Context, config.Config) (token, error)) *cache {
		return &cache{
			log: log.With().Str("component", "credentials").Str("target", target).Logger(), now: time.Now,
			fetch: func(ctx context.Context) (token, error) {
				c, err := p.current()
				if err != nil {
					return token{}, err
				}
				return fetch(ctx, c)
			},
		}
	}
	p.source, p.kafka = newCache("source", sourceToken), newCache("kafka", kafkaToken)
	p.registry = newCache("registry", registryToken)
	return p
}

// current returns the configuration with the current contents of its files.
func (p *Provider) current() (config.Config, error) {
	if p.initial.Reread == nil {
		return p.initial, nil
	}
	return p.initial.Reread()
}

// Renew renews tokens until ctx ends. Connections do not depend on it, but they can last for months. Without it, a
// revoked identity would go unnoticed until the next reconnect.
func (p *Provider) Renew(ctx context.Context) {
	var g sync.WaitGroup
	g.Go(func() { p.source.renew(ctx) })
	g.Go(func() { p.kafka.renew(ctx) })
	g.Wait()
}

// Describe implements prometheus.Collector.
func (p *Provider) Describe(ch chan<- *prometheus.Desc) { ch <- p.expiry }

// Collect implements prometheus.Collector.
func (p *Provider) Collect(ch chan<- prometheus.Metric) {
	report := func(target, kind string, t time.Time) {
		if !t.IsZero() {
			ch <- prometheus.MustNewConstMetric(p.expiry, prometheus.GaugeValue, float64(t.Unix()), target, kind)
		}
	}
	report("source", "token", p.source.expires())
	if p.initial.Kafka.SASL.Token.IsZero() {
		report("kafka", "token", p.kafka.expires())
	} else if c, err := p.current(); err == nil {
		report("kafka", "token", jwtExpiry(c.Kafka.SASL.Token.Reveal()))
	}
	if t := p.initial.Kafka.TLS; t.Enabled && t.Cert != "" {
		if c, err := p.KafkaTLS(); err == nil && c.Certificates[0].Leaf != nil {
			report("kafka", "certificate", c.Certificates[0].Leaf.NotAfter)
		}
	}
}
