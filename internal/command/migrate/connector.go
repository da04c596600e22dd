package migrate

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/magiconair/properties"

	"github.com/walrelay/walrelay/internal/config"
)

// Connector holds the options of a Debezium connector. Both values and names can contain secrets.
type Connector map[string]string

// ParseConnector reads a connector's JSON or properties, a KafkaConnector of Strimzi or the properties of Debezium
// Server. It adds what the connector inherits from the worker's properties.
func ParseConnector(text, worker string) (Connector, error) {
	c, err := parseAnyForm(text)
	if err != nil {
		return nil, err
	}
	if c["topic.prefix"] == "" {
		c["topic.prefix"] = c["database.server.name"] // its name before Debezium 2
		delete(c, "database.server.name")
	}
	if !strings.HasSuffix(strings.TrimSpace(c["connector.class"]), "PostgresConnector") || c["topic.prefix"] == "" {
		return nil, errors.New("not a Debezium PostgreSQL connector with connector.class and topic.prefix; " +
			"pass its properties file (values without quotes), its KafkaConnector, or the response to " +
			"GET /connectors/NAME")
	}
	inherited, err := parseProperties(worker)
	if err != nil {
		return nil, fmt.Errorf("the worker's properties: %w", err)
	}
	c.inherit(inherited)
	return c, nil
}

func parseJSON(text string) (Connector, error) {
	var object map[string]any
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	if err := d.Decode(&object); err != nil {
		if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
			line := 1 + strings.Count(text[:min(int(syntax.Offset), len(text))], "\n")
			return nil, fmt.Errorf("parse JSON: line %d: %w; JSON allows no comments and no comma before }", line, err)
		}
		return nil, fmt.Errorf("parse JSON: %w", err)
	}
	c := Connector{}
	if inner, ok := object["config"].(map[string]any); ok {
		c["name"], _ = object["name"].(string)
		object = inner
	}
	for name, value := range object {
		switch value.(type) {
		case string, bool, json.Number:
			c[name] = fmt.Sprint(value)
		case nil:
		default:
			return nil, fmt.Errorf("%s is not a string; Kafka Connect would reject it too", displayName(name))
		}
	}
	return c, nil
}

// overridden marks the options of a connector that Kafka Connect does not use.
const overridden = "the connector's "

// inherit follows Kafka Connect: a converter comes with all its options from either the connector or the worker.
func (c Connector) inherit(worker map[string]string) {
	for _, converter := range []string{"key.converter", "value.converter", "header.converter"} {
		if c[converter] != "" || worker[converter] == "" {
			continue
		}
		for name := range c {
			if strings.HasPrefix(name, converter) {
				c[overridden+name] = c[name]
				delete(c, name)
			}
		}
		for name, value := range worker {
			if strings.HasPrefix(name, converter) {
				c[name] = value
			}
		}
	}
	c.inheritProducer(worker)
}

// inheritProducer takes the worker's options for producers, and then those of its own connection.
func (c Connector) inheritProducer(worker map[string]string) {
	inherit := func(name, value string) {
		if own, found := c[producer+name]; !found || name != nameCheck { // there, an empty value has a meaning
			c[producer+name] = cmp.Or(own, value)
		}
	}
	for name, value := range worker {
		if name, ok := strings.CutPrefix(name, "producer."); ok {
			inherit(name, value)
		}
	}
	client, ownSecurity := regexp.MustCompile(`^(bootstrap|security|sasl|ssl)\.`), c[producer+"security.protocol"] != ""
	for name, value := range worker {
		if name == nameCheck && ownSecurity {
			continue // Debezium's producer checks the name
		}
		if client.MatchString(name) {
			inherit(name, value)
		}
	}
}

// Resolve replaces references to Kafka Connect's env, file and directory providers. It leaves those that cannot be
// resolved on this machine. It returns an error for a file that is there, but malformed.
func (c Connector) Resolve(env func(string) (string, bool)) (failed error) {
	reference := regexp.MustCompile(`\$\{(\w+):(?:([^}:]*):)?([^}]*)\}`)
	for name, value := range c {
		c[name] = reference.ReplaceAllStringFunc(value, func(ref string) string {
			m := reference.FindStringSubmatch(ref)
			if v, ok := env(m[3]); ok && m[1] == "env" {
				return v
			}
			v, err := readReference(m[1], m[2], m[3])
			if err != nil {
				failed = fmt.Errorf("resolve %s: %w", displayName(name), err)
			}
			return cmp.Or(v, ref)
		})
	}
	return failed
}

// readReference returns the value of a key in a properties file or in a directory, or "" if this machine lacks it.
func readReference(provider, path, key string) (string, error) {
	text, err := config.ReadTextFile(path, config.Medium)
	if err == nil {
		all, err := parseProperties(string(text))
		if err != nil {
			return "", fmt.Errorf("%s: %w", path, err)
		}
		return all[key], nil
	}
	if strings.HasPrefix(provider, "dir") {
		text, err = config.ReadTextFile(path+"/"+key, config.SmallFile)
	}
	if errors.Is(err, config.ErrNotUTF8) {
		return "", err
	}
	return string(text), nil
}

// parseProperties reads the format of java.util.Properties.
func parseProperties(text string) (map[string]string, error) {
	// Files that were concatenated have several byte order marks.
	text = strings.NewReplacer("\r\n", "\n", "\r", "\n", "\uFEFF", "").Replace(text) + "\n"
	loader := properties.Loader{Encoding: properties.UTF8, DisableExpansion: true}
	all, err := loader.LoadBytes([]byte(joinContinued(text)))
	if err != nil { // it may quote a secret, so only its line is shown
		line := regexp.MustCompile(`\d+`).FindString(err.Error())
		return nil, fmt.Errorf(`line %s is not a valid property; write NAME=VALUE, and \\ for a backslash`, line)
	}
	return all.Map(), nil
}

// joinContinued joins the lines that end in a backslash, and adds empty lines so that the others keep their numbers.
// The library continues only values: after "column.exclude.list \", the "=" would join the first column's name.
func joinContinued(text string) string {
	commentOrProperty := regexp.MustCompile(`(?m)^[ \t\f]*[#!].*|(?:\\\n|\\.|[^\\\n])+`)
	continuation := regexp.MustCompile(`\\\n[ \t\f]*`)
	return commentOrProperty.ReplaceAllStringFunc(text, func(lines string) string {
		return continuation.ReplaceAllString(lines, "") + strings.Repeat("\n", strings.Count(lines, "\n"))
	})
}

// displayName removes the salt, which is part of the name of a hash mask's option.
func displayName(option string) string {
	name, _, _ := strings.Cut(option, ".with.salt.")
	return name
}

func splitList(text, separator string) (list []string) {
	for item := range strings.SplitSeq(text, separator) {
		if item = strings.TrimSpace(item); item != "" {
			list = append(list, item)
		}
	}
	return list
}
