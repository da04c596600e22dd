package credentials

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"net/http"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/walrelay/walrelay/internal/config"
)

const registryPath = "format.schema-registry"

// Registry returns the headers that log in to format.schema-registry now, and its TLS settings.
func (p *Provider) Registry() (http.Header, *tls.Config, error) {
	c, err := p.current()
	if err != nil {
		return nil, nil, err
	}
	r, login := c.Format.Registry, http.Header{}
	switch {
	case r.Username != "":
		login.Set("Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(r.Username+":"+r.Password.Reveal())))
	case r.TokenURL != "":
		t, err := p.registry.get(context.Background()) // a stop must not fail the current change
		if err != nil {
			return nil, nil, err
		}
		login.Set("Authorization", "Bearer "+t.bearer)
	case !r.Token.IsZero():
		login.Set("Authorization", "Bearer "+r.Token.Reveal())
	}
	if r.LogicalCluster != "" {
		login.Set("Target-Sr-Cluster", r.LogicalCluster)
	}
	if r.IdentityPool != "" {
		login.Set("Confluent-Identity-Pool-Id", r.IdentityPool)
	}
	t, err := loadTLS(registryPath+".tls", r.TLS.Settings())
	return login, t, err
}

// Glue returns the AWS keys for format.schema-registry, and their default region.
func (p *Provider) Glue() (_ aws.Credentials, region string, _ error) {
	t, err := p.registry.get(context.Background()) // a stop must not fail the current change
	return t.keys, t.region, err
}

func registryToken(ctx context.Context, c config.Config) (token, error) {
	r := c.Format.Registry
	if r.Kind == config.RegistryGlue {
		host := c.Kafka.Brokers[0] // that of MSK names its region
		if r.Region != "" {
			host = "glue." + r.Region + ".amazonaws.com"
		}
		return awsKeys(ctx, host, c.Kafka.SASL)
	}
	return clientCredentialsToken(ctx, registryPath, config.SASL{
		TokenURL: r.TokenURL, ClientID: r.ClientID, ClientSecret: r.ClientSecret, Scope: r.Scope, Audience: r.Audience,
	})
}
