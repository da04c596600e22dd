package migrate

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/config"
)

const (
	trustPEM = "@ssl.truststore.type=PEM\n@ssl.truststore.location=/ca.pem\n"
	keysPEM  = "@ssl.keystore.type=PEM\n@ssl.keystore.location=/client.pem\n"
	anyName  = "@" + nameCheck + "=\n"
)

func TestTheTLSOfKafkaCarriesOver(t *testing.T) {
	for _, c := range []struct {
		options, worker string
		want            config.TLS
		note            string
	}{
		{"", trustPEM + keysPEM, config.TLS{CA: "/ca.pem", Cert: "/client.pem", Key: "/client.pem"}, ""},
		{"", trustPEM + anyName, config.TLS{CA: "/ca.pem", Verify: "ca"}, ""},
		{anyName, trustPEM + "@" + nameCheck + "=https", config.TLS{CA: "/ca.pem", Verify: "ca"}, ""},
		{"@" + nameCheck + "=https", trustPEM + anyName, config.TLS{CA: "/ca.pem"}, ""},
		{"", trustPEM + nameCheck + "=", config.TLS{CA: "/ca.pem"}, ""}, // for the worker's own client
		{"", anyName, config.TLS{}, "name is checked"},
		{"", keysPEM + "@ssl.key.password=SECRET", config.TLS{}, "decrypt the key"},
		{"", "@ssl.keystore.location=/client.jks", config.TLS{}, tlsPage},
	} {
		file, tr := loaded(t, strings.ReplaceAll(c.options, "@", producer),
			strings.ReplaceAll("@security.protocol=SSL\n"+c.worker, "@", "producer."))
		c.want.Enabled = true
		if text := string(tr.YAML); file.Kafka.TLS != c.want || !strings.Contains(text, c.note) || strings.Contains(text, "SECRET") {
			t.Errorf("%+v:\n%s", c, text)
		}
	}
}

func TestTheTLSOfTheRegistryCarriesOver(t *testing.T) {
	for _, prefix := range []string{"value.converter.", "value.converter.schema.registry."} {
		tr, err := translate(t, minimal+"value.converter=AvroConverter\nvalue.converter.schema.registry.url=https://r\n"+
			strings.ReplaceAll(trustPEM+keysPEM+anyName, "@", prefix), "")
		must(t, err)
		c, err := tr.Config(testEnv)
		want := config.RegistryTLS{CA: "/ca.pem", Cert: "/client.pem", Key: "/client.pem", Verify: "ca"}
		if err != nil || c.Format.Registry.TLS != want || strings.Contains(string(tr.YAML), "ssl.") {
			t.Errorf("error %v:\n%s", err, tr.YAML)
		}
	}
}
