package migrate

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/walrelay/walrelay/internal/config"
)

// parseAnyForm returns the options as Kafka Connect would have them.
func parseAnyForm(text string) (Connector, error) {
	if regexp.MustCompile(`\bkind"?\s*:\s*["']?KafkaConnector\b`).MatchString(text) {
		return parseStrimzi(text)
	}
	if strings.HasPrefix(strings.TrimSpace(text), "{") {
		return parseJSON(text)
	}
	properties, err := parseProperties(text)
	if err != nil {
		return nil, err
	}
	if _, ok := properties["debezium.source.connector.class"]; ok {
		return parseServer(properties)
	}
	return properties, nil
}

// parseStrimzi reads the PostgreSQL connector among the resources of a file, in YAML or JSON.
func parseStrimzi(text string) (Connector, error) {
	if err := config.CheckYAML([]byte(text)); err != nil {
		return nil, fmt.Errorf("%w; save the KafkaConnector in a file of its own", err)
	}
	var found []Connector
	for d := yaml.NewDecoder(strings.NewReader(text)); ; {
		var resource struct {
			Kind     string
			Metadata struct{ Name string }
			Spec     struct {
				Class  string
				Config map[string]yaml.Node
			}
		}
		if err := d.Decode(&resource); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil, fmt.Errorf("parse the KafkaConnector: %w", err)
		}
		if resource.Kind != "KafkaConnector" || !strings.HasSuffix(resource.Spec.Class, "PostgresConnector") {
			continue
		}
		c := Connector{"name": resource.Metadata.Name, "connector.class": resource.Spec.Class}
		for name, node := range resource.Spec.Config {
			var value string
			if node.Decode(&value) != nil {
				return nil, fmt.Errorf("%s is not a string; Kafka Connect would reject it too", displayName(name))
			}
			c[name] = value
		}
		found = append(found, c)
	}
	if len(found) != 1 {
		return nil, fmt.Errorf("the file has %d KafkaConnector resources for PostgreSQL; pass exactly one, as from "+
			"kubectl get kafkaconnector NAME -o yaml", len(found))
	}
	return found[0], nil
}

// parseServer converts the properties of Debezium Server. Those that it does not know keep their names, and so are
// reported. The connector gets no name, which matches the offsets under any.
func parseServer(properties map[string]string) (Connector, error) {
	if sink := strings.TrimSpace(properties["debezium.sink.type"]); sink != "kafka" {
		return nil, fmt.Errorf("debezium.sink.type is %s, but walrelay writes only to Kafka", strconv.Quote(sink))
	}
	delete(properties, "debezium.sink.type")
	expression := regexp.MustCompile(`[$\\]\$\{|\$\{[\w.-]+\}`)
	for name, value := range properties {
		properties[name] = expression.ReplaceAllStringFunc(value, func(match string) string {
			if strings.HasSuffix(match, "{") { // escaped
				return "${"
			}
			return "${env:" + match[len("${"):]
		})
	}
	// take removes the properties with a prefix, and returns them with another.
	take := func(from, to string) Connector {
		taken := Connector{}
		for name, value := range properties {
			if rest, ok := strings.CutPrefix(name, from); ok {
				taken[to+rest] = value
				delete(properties, name)
			}
		}
		return taken
	}
	c, own := take("debezium.source.", ""), Connector{}
	delete(c, "name")
	maps.Copy(c, take("debezium.transforms", "transforms"))
	maps.Copy(c, take("debezium.predicates", "predicates"))
	maps.Copy(c, take("debezium.sink.kafka.producer.", producer))
	for _, side := range []string{"key", "value", "header"} {
		option := side + ".converter"
		maps.Copy(own, take("debezium.format."+side, option))
		format := cmp.Or(strings.TrimSpace(own[option]), "json")
		own[option] = cmp.Or(map[string]string{
			"json": "JsonConverter", "jsonbytearray": "JsonConverter", "avro": "AvroConverter",
			"protobuf": "ProtobufConverter", "simplestring": "StringConverter", "binary": "BinaryDataConverter",
		}[strings.ToLower(format)], format)
	}
	for name, value := range take("debezium.format.", "") {
		c["key.converter."+name], c["value.converter."+name] = value, value
	}
	maps.Copy(c, own)
	maps.Copy(c, properties)
	return c, nil
}
