package migrate

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/walrelay/walrelay/internal/config"
)

const (
	// nameCheck turns off the check of the server's name if it is set to nothing.
	nameCheck = "ssl.endpoint.identification.algorithm"
	tlsPage   = "docs/reference/debezium-differences.md#tls"
)

// tlsClient is a Java client whose ssl options become the keys of a section, such as kafka.tls.
type tlsClient struct {
	*translator
	name, section string
	prefixes      []string // of its options; the first that has an option wins
}

// option returns the full name of an option, and whether the connector has it.
func (c tlsClient) option(name string) (string, bool) {
	for _, prefix := range c.prefixes {
		if _, found := c.Connector[prefix+name]; found {
			return prefix + name, true
		}
	}
	return c.prefixes[0] + name, false
}

func (c tlsClient) value(name string) string {
	option, _ := c.option(name)
	return c.get(option)
}

// translate leaves the options of other stores than PEM unread, so that they are reported.
func (c tlsClient) translate() {
	hasAuthority := false
	if strings.EqualFold(c.value("ssl.truststore.type"), "PEM") {
		hasAuthority = c.setFile("ca", "ssl.truststore.certificates", "ssl.truststore.location")
	}
	if strings.EqualFold(c.value("ssl.keystore.type"), "PEM") {
		c.clientCertificate()
	}
	option, found := c.option(nameCheck)
	switch algorithm := strings.ToLower(c.get(option)); {
	case !found, algorithm != "" && algorithm != "none":
	case hasAuthority:
		c.set(c.section+".verify", config.VerifyCA)
	default:
		c.note(option, "the server's name is checked until you set ca and verify: ca in "+c.section+"; see "+tlsPage)
	}
}

func (c tlsClient) clientCertificate() {
	if option, _ := c.option("ssl.key.password"); c.Connector[option] != "" {
		c.read[option] = true
		c.note(option, "decrypt the key, and set cert and key in "+c.section+"; see "+tlsPage)
		return
	}
	c.setFile("cert", "ssl.keystore.certificate.chain", "ssl.keystore.location")
	c.setFile("key", "ssl.keystore.key", "ssl.keystore.location")
}

var pemBlock = regexp.MustCompile(`(-----BEGIN [A-Z ]+-----)([^-]+)(-----END [A-Z ]+-----)`)

// setFile sets a key to a file with the text of the option inline, or else to the path in the option location. It
// reports whether either is set.
func (c tlsClient) setFile(key, inline, location string) bool {
	file := c.value(location)
	if option, _ := c.option(inline); c.get(option) != "" {
		var text strings.Builder
		for _, m := range pemBlock.FindAllStringSubmatch(c.get(option), -1) { // properties have lost their line breaks
			fmt.Fprintf(&text, "%s\n%s\n%s\n", m[1], strings.Join(strings.Fields(m[2]), "\n"), m[3])
		}
		if text.Len() == 0 {
			c.fail(option, "write PEM text, with its lines BEGIN and END")
		}
		file = c.File + "." + c.name + "-" + key + ".pem"
		c.out.Secrets[file] = text.String()
	}
	if file != "" {
		c.set(c.section+"."+key, file)
	}
	return file != ""
}
