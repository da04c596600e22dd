package config

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
)

// SchemaRegistry configures the registry of the formats avro, json-schema and protobuf.
type SchemaRegistry struct {
	Kind           string      `yaml:"kind"`     // confluent | glue; "": confluent
	Region         string      `yaml:"region"`   // of Glue
	Registry       string      `yaml:"registry"` // of Glue
	URL            string      `yaml:"url"`
	Username       string      `yaml:"username"`
	Password       Secret      `yaml:"password"`
	Token          Secret      `yaml:"token"`
	TokenURL       string      `yaml:"token-url"`
	ClientID       string      `yaml:"client-id"`
	ClientSecret   Secret      `yaml:"client-secret"`
	Scope          string      `yaml:"scope"`
	Audience       string      `yaml:"audience"`
	LogicalCluster string      `yaml:"logical-cluster"`
	IdentityPool   string      `yaml:"identity-pool"`
	TLS            RegistryTLS `yaml:"tls"`
	Subject        string      `yaml:"subject"` // topic | record | topic-record
	Compatibility  string      `yaml:"compatibility"`
	OnIncompatible string      `yaml:"on-incompatible"` // stop | dead-letter | set-aside
}

// OnIncompatibleSetAside is the value of format.schema-registry.on-incompatible that lets the other tables continue.
const OnIncompatibleSetAside = "set-aside"

// RegistryGlue is the value of format.schema-registry.kind for AWS Glue Schema Registry.
const RegistryGlue = "glue"

// RegistryTLS holds paths of PEM files. The URL decides whether TLS is used.
type RegistryTLS struct {
	CA     string `yaml:"ca"`
	Cert   string `yaml:"cert"`
	Key    string `yaml:"key"`
	Verify string `yaml:"verify"` // full | ca; "": full
}

// Settings returns t in the form of kafka.tls.
func (t RegistryTLS) Settings() TLS { return TLS{CA: t.CA, Cert: t.Cert, Key: t.Key, Verify: t.Verify} }

// EncodesEventKeys reports whether format.key converts the keys of events, which must then be text.
func (f Format) EncodesEventKeys() bool { return f.UsesRegistry() && f.Key != "json" }

// UsesRegistry reports whether keys or values need the schema registry.
func (f Format) UsesRegistry() bool {
	return slices.ContainsFunc([]string{"avro", "json-schema", "protobuf"}, func(name string) bool {
		return f.Key == name || f.Value == name
	})
}

// Level returns Compatibility as the registry spells it.
func (r SchemaRegistry) Level() string {
	return strings.ToUpper(strings.ReplaceAll(r.Compatibility, "-", "_"))
}

const registryPath = "format.schema-registry"

func (v *validator) registry(c Config) {
	r := c.Format.Registry
	v.registryConnection(r)
	v.glue(c.Format)
	levels := []string{"", "NONE", "BACKWARD", "FORWARD", "FULL"}
	if !slices.Contains(levels, r.Level()) &&
		!slices.Contains(levels[2:], strings.TrimSuffix(r.Level(), "_TRANSITIVE")) {
		v.report(registryPath+".compatibility", r.Compatibility, "is not a compatibility level",
			"write NONE, or BACKWARD, FORWARD or FULL with or without _TRANSITIVE")
	}
	if !c.Format.UsesRegistry() {
		return
	}
	if r.URL == "" && r.Kind != RegistryGlue && !v.reportedWithin(registryPath) {
		v.report(registryPath+".url", "", "is required with avro, json-schema and protobuf",
			"write for example http://registry:8081")
	}
	if r.OnIncompatible == OnErrorDeadLetter && c.DeadLetter.OnError == OnErrorStop {
		v.report(registryPath+".on-incompatible", r.OnIncompatible, "contradicts dead-letter.on-error: stop",
			"remove one of them")
	}
	if c.Format.Debezium.SchemasEnable {
		v.report("format.debezium.schemas-enable", "true", "cannot be combined with a schema registry", "remove it")
	}
	for i, o := range c.Outbox {
		if o.JSONKey && !o.Raw {
			v.report(fmt.Sprintf("outbox[%d].json-key", i), "true", "cannot be combined with a schema registry",
				"remove it, or write raw: true to keep this outbox in JSON")
		}
		if o.JSONStrings && !o.Raw {
			v.report(fmt.Sprintf("outbox[%d].json-strings", i), "true", "cannot be combined with a schema registry",
				"remove it, or write raw: true to keep this outbox in JSON")
		}
	}
}

// glue validates the keys that depend on format.schema-registry.kind.
func (v *validator) glue(f Format) {
	r := f.Registry
	if r.Kind != RegistryGlue {
		if r.Region+r.Registry != "" {
			v.report(registryPath, "", "has a region or registry, which only Glue uses", "write kind: glue, or remove them")
		}
		return
	}
	if strings.Trim(r.Region, "abcdefghijklmnopqrstuvwxyz0123456789-") != "" {
		v.report(registryPath+".region", r.Region, "is not the name of an AWS region", "write for example eu-west-1")
	}
	if r.Username+r.TokenURL+r.LogicalCluster+r.IdentityPool != "" || !r.Token.IsZero() {
		v.report(registryPath, "", "has a login, but Glue uses the AWS identity", "remove the login")
	}
	for _, side := range [][2]string{{"format.key", f.Key}, {"format.value", f.Value}} {
		if side[1] == "protobuf" || side[1] == "json-schema" {
			v.report(side[0], side[1], "is not supported with Glue", "write avro")
		}
	}
}

func (v *validator) registryConnection(r SchemaRegistry) {
	for address := range strings.SplitSeq(r.URL, ",") {
		switch u, err := url.Parse(strings.TrimSpace(address)); {
		case r.URL == "":
		case strings.Contains(r.URL, "@"):
			v.report(registryPath+".url", masked, "contains credentials", "move them to username and password")
		case err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https":
			v.report(registryPath+".url", address, "is not an HTTP URL", "write for example http://registry:8081")
		case u.Scheme == "http" && r.TLS != RegistryTLS{}:
			v.report(registryPath+".url", address, "does not use TLS, although tls is set", "write https://")
		}
	}
	if r.Username == "" && !r.Password.IsZero() {
		v.report(registryPath+".username", "", "is required with a password", "write the user or the API key")
	}
	v.registryLogin(r)
	v.tlsFiles(registryPath+".tls", r.TLS.Settings())
}

func (v *validator) registryLogin(r SchemaRegistry) {
	basic, bearer := r.Username != "", !r.Token.IsZero()
	oauth := r.TokenURL+r.ClientID+r.Scope+r.Audience != "" || !r.ClientSecret.IsZero()
	switch u, err := url.Parse(r.TokenURL); {
	case v.reportedWithin(registryPath):
	case basic && bearer || basic && oauth || bearer && oauth:
		v.report(registryPath, "", "has several logins", "keep one of username, token and token-url")
	case !oauth:
	case err != nil || u.Host == "" || u.User != nil || u.Scheme != "http" && u.Scheme != "https":
		v.report(registryPath+".token-url", "", "must be an HTTP URL without credentials", "write the token endpoint")
	case r.ClientID == "" || r.ClientSecret.IsZero():
		v.report(registryPath+".token-url", "", "needs client-id and client-secret", "write both")
	}
}
