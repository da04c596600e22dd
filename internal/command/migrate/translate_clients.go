package migrate

import (
	"cmp"
	"maps"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/config"
)

const producer = "producer.override."

func (t *translator) database() {
	var dsn []string
	for _, name := range strings.Fields(
		"hostname port dbname user password sslmode sslrootcert sslcert sslkey sslpassword") {
		option := "database." + name
		t.read[option] = t.DSN != "" // its references need not resolve then
		value := quoting.NoReferences(t.get(option))
		switch {
		case value == "" || t.DSN != "":
			continue
		case strings.HasSuffix(name, "password"):
			value = string(t.secret(name, t.Connector[option]))
		case strings.ContainsAny(value, ` '\`):
			value = "'" + strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(value) + "'"
		}
		dsn = append(dsn, strings.Replace(name, "hostname", "host", 1)+"="+value)
	}
	t.set("source.dsn", withReferences(cmp.Or(t.DSN, strings.Join(dsn, " "))))
	if strings.Contains(config.NewDSN(t.DSN).String(), "***") && !strings.Contains(t.DSN, "${") {
		t.set("source.dsn", t.secret("dsn", t.DSN))
	}
}

func (t *translator) kafka() {
	t.set("kafka.brokers", splitList(regexp.MustCompile(`\w+://`).ReplaceAllString(
		t.getOr(producer+"bootstrap.servers", "localhost:9092"), ""), ","))
	if len(t.Brokers) > 0 {
		var brokers []withReferences
		for _, b := range t.Brokers {
			brokers = append(brokers, withReferences(b))
		}
		t.set("kafka.brokers", brokers)
	}
	t.set("kafka.compression", t.compression())
	protocol := strings.ToUpper(t.get(producer + "security.protocol"))
	if strings.HasSuffix(protocol, "SSL") {
		t.set("kafka.tls.enabled", true)
		tlsClient{t, "kafka", "kafka.tls", []string{producer}}.translate()
	}
	if !strings.HasPrefix(protocol, "SASL") {
		return
	}
	switch mechanism := strings.ToLower(t.get(producer + "sasl.mechanism")); mechanism {
	case "plain", "scram-sha-256", "scram-sha-512":
		t.set("kafka.sasl.mechanism", mechanism)
		login := regexp.MustCompile(`(username|password)\s*=\s*(?:"((?:\\.|[^"\\])*)"|'([^']*)'|([^\s;]+))`)
		for _, m := range login.FindAllStringSubmatch(t.get(producer+"sasl.jaas.config"), -1) {
			value := strings.NewReplacer(`\"`, `"`, `\\`, `\`).Replace(m[2] + m[3] + m[4])
			if m[1] == "password" {
				t.set("kafka.sasl.password", t.secret("kafka-password", value))
			} else {
				t.set("kafka.sasl.username", value)
			}
		}
	case "aws_msk_iam":
		t.set("kafka.sasl.mechanism", "aws-msk-iam")
	default:
		t.note(producer+"sasl.mechanism", "write kafka.sasl by hand")
	}
}

// encoding is what a converter writes. Those that need a registry have the name of walrelay's format.
type encoding string

const (
	plainJSON  encoding = "json"
	schemaJSON encoding = "json with schemas"
	rawBytes   encoding = "raw"
	avro       encoding = "avro"
)

func (t *translator) converters() {
	key, value := t.converter("key"), t.converter("value")
	const noSchemas = "with a schema registry, JSON is written without Connect's schemas, which changes its bytes"
	switch registry := t.at("format")["schema-registry"] != nil; {
	case registry && key == schemaJSON:
		t.unsafe("key.converter", noSchemas)
	case registry && value == schemaJSON:
		t.unsafe("value.converter", noSchemas)
	case key == schemaJSON || value == schemaJSON && key != plainJSON:
		t.set("format.debezium.schemas-enable", true)
	}
	if key == schemaJSON && value == plainJSON || key == plainJSON && value == schemaJSON {
		t.unsafe("value.converter.schemas.enable", "one setting applies to keys and values; that of the keys is used")
	}
	adjustment := "none"
	if key == avro || value == avro {
		adjustment = "avro" // without it, Debezium fails on the names that it would change
	}
	for _, option := range []string{"field.name.adjustment.mode", "schema.name.adjustment.mode"} {
		if mode := strings.ToLower(t.get(option)); mode != "none" && mode != adjustment {
			t.unsafe(option, "names are adjusted as in mode "+adjustment)
		}
	}
	if class := t.class("header.converter"); class != "" && class != "SimpleHeaderConverter" {
		t.ignore("header.converter.")
		t.unsafe("header.converter", "headers are written as by SimpleHeaderConverter")
	}
}

// converter translates the converter of the key or the value. It may be called repeatedly.
func (t *translator) converter(side string) encoding {
	option := side + ".converter"
	class := t.class(option)
	schemas := t.enabled(option+".schemas.enable", class != "")
	t.ignore(option + ".replace.null.with.default") // see verifyDefaults
	switch class {
	case "":
		t.unsafe(option, "it is set in the worker: pass --worker FILE, or JsonConverter is assumed, with "+
			"schemas.enable="+strconv.FormatBool(schemas))
		fallthrough
	case "JsonConverter":
		if schemas {
			return schemaJSON
		}
	case "StringConverter", "ByteArrayConverter", "BinaryDataConverter", "ByteBufferConverter":
		return rawBytes
	case "AvroConverter":
		return t.registry(side, avro)
	case "ProtobufConverter", "JsonSchemaConverter":
		t.unsafe(option, "walrelay's schemas in this format differ from the converter's; use new topics")
		return t.registry(side, map[byte]encoding{'P': "protobuf", 'J': "json-schema"}[class[0]])
	default:
		t.ignore(option + ".")
		t.unsafe(option, class+" has no counterpart; walrelay writes JSON")
	}
	return plainJSON
}

func (t *translator) registry(side string, format encoding) encoding {
	prefix := side + ".converter."
	t.set("format."+side, string(format))
	t.set("format.kafka-connect", config.ConnectAlways) // after a takeover, auto would not choose it
	address := t.get(prefix + "schema.registry.url")
	if native := t.get(prefix + "apicurio.registry.url"); native != "" {
		address = regexp.MustCompile(`/apis/registry/v\d/?$`).ReplaceAllString(native, "/apis/ccompat/v7")
		t.ignore(prefix + "apicurio.")
		t.unsafe(side+".converter", "walrelay uses Confluent's wire format and subjects; check that Apicurio's "+
			"converter wrote four-byte content ids, without headers or schema references")
	}
	login := t.registryOption(prefix, "basic.auth.user.info")
	userinfo := regexp.MustCompile(`//([^/]*)@`)
	if m := userinfo.FindStringSubmatch(address); m != nil {
		decoded, err := url.PathUnescape(m[1])
		if err != nil {
			t.fail(prefix+"schema.registry.url", "percent-encode its user and password")
		}
		login, address = decoded, userinfo.ReplaceAllString(address, "//")
	}
	if user, password, ok := strings.Cut(login, ":"); ok {
		t.set("format.schema-registry.username", user)
		t.set("format.schema-registry.password", t.secret("registry-password", password))
	}
	t.ignore(prefix + "basic.auth.credentials.source")
	t.registryBearer(prefix)
	tlsClient{t, "registry", "format.schema-registry.tls", []string{prefix + "schema.registry.", prefix}}.translate()
	t.read[prefix+"auto.register.schemas"] = t.enabled(prefix+"auto.register.schemas", true)
	subject, known := map[string]string{
		"": "topic", "TopicNameStrategy": "topic", "RecordNameStrategy": "record",
		"TopicRecordNameStrategy": "topic-record",
	}[t.class(prefix+side+".subject.name.strategy")]
	r := t.at("format", "schema-registry")
	if r["url"] == nil {
		r["url"], r["subject"] = address, cmp.Or(subject, "topic")
	}
	if !known || r["url"] != address || r["subject"] != subject {
		t.unsafe(side+".converter", "keys and values share one registry and one of Confluent's subject strategies")
	}
	return format
}

// registrySubject returns the subject strategy, or "" without a registry.
func (t *translator) registrySubject() string {
	registry, _ := t.at("format")["schema-registry"].(mapping)
	subject, _ := registry["subject"].(string)
	return subject
}

// registryOption returns an option of Confluent's client, which has two names.
func (t *translator) registryOption(prefix, name string) string {
	return cmp.Or(t.get(prefix+name), t.get(prefix+"schema.registry."+name))
}

func (t *translator) registryBearer(prefix string) {
	const source = "bearer.auth.credentials.source"
	keys := map[string]string{"logical.cluster": "logical-cluster", "identity.pool.id": "identity-pool"}
	switch strings.ToUpper(t.registryOption(prefix, source)) {
	case "", "STATIC_TOKEN":
		keys["token"] = "token"
	case "OAUTHBEARER":
		maps.Copy(keys, map[string]string{
			"issuer.endpoint.url": "token-url", "client.id": "client-id", "client.secret": "client-secret", "scope": "scope",
		})
	default:
		t.unsafe(prefix+source, "only STATIC_TOKEN and OAUTHBEARER are translated; see format.schema-registry.token-url")
	}
	for _, name := range []string{"cache.", "scope.claim.", "sub.claim."} {
		t.ignore(prefix + "bearer.auth." + name)
	}
	for name, key := range keys {
		switch value := t.registryOption(prefix, "bearer.auth."+name); {
		case value == "":
		case key == "token" || key == "client-secret":
			t.set("format.schema-registry."+key, t.secret("registry-"+key, value))
		default:
			t.set("format.schema-registry."+key, value)
		}
	}
}
