package config

import (
	"strings"
	"testing"
)

func TestVerifyCANeedsANamedAuthority(t *testing.T) {
	const start = "name: shop\nsource: {dsn: 'host=db'}\nkafka:\n  brokers: ['k:9092']\n"
	for path, rest := range map[string]string{
		"kafka.tls":           "  tls: {verify: ca}",
		registryPath + ".tls": "format: {schema-registry: {url: 'https://r', tls: {verify: ca}}}",
	} {
		_, err := Parse([]byte(start+rest), lookup(nil), noFile)
		if err == nil || !strings.Contains(err.Error(), path+".ca") {
			t.Errorf("%s without ca: got %v", path, err)
		}
		rest = strings.Replace(rest, "verify: ca", "verify: ca, ca: /ca.pem", 1)
		if _, err := Parse([]byte(start+rest), lookup(nil), noFile); err != nil {
			t.Errorf("%s with ca: %v", path, err)
		}
	}
	c, err := Parse([]byte(start+"  tls: {verify: full}"), lookup(nil), noFile)
	if err != nil || !c.Kafka.TLS.Enabled {
		t.Errorf("verify alone does not turn TLS on: %v", err)
	}
}
