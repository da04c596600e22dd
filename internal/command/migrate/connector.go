package migrate

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/walrelay/walrelay/internal/base/textfile"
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
	c.inherit(parseProperties(worker))
	return c, nil
}

func parseJSON(text string) (Connector, error) {
	if line := textfile.InvalidLine([]byte(text)); line > 0 { // a changed name would no longer hide its column
		return nil, fmt.Errorf("line %d is not UTF-8 text; save the file as UTF-8", line)
	}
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
// resolved on this machine.
func (c Connector) Resolve(env func(string) (string, bool)) {
	reference := regexp.MustCompile(`\$\{(\w+):(?:([^}:]*):)?([^}]*)\}`)
	for name, value := range c {
		c[name] = reference.ReplaceAllStringFunc(value, func(ref string) string {
			m := reference.FindStringSubmatch(ref)
			if v, ok := env(m[3]); ok && m[1] == "env" {
				return v
			}
			if text, err := textfile.Read(m[2], textfile.Large); err == nil {
				return cmp.Or(parseProperties(string(text))[m[3]], ref)
			}
			text, err := textfile.Read(m[2]+"/"+m[3], textfile.Small)
			if err == nil && strings.HasPrefix(m[1], "dir") {
				return string(text)
			}
			return ref
		})
	}
}

// parseProperties reads the format of java.util.Properties. Text that is not UTF-8 is in that format's own Latin-1.
func parseProperties(text string) map[string]string {
	if !utf8.ValidString(text) {
		var runes []rune
		for _, c := range []byte(text) {
			runes = append(runes, rune(c))
		}
		text = string(runes)
	}
	text = strings.NewReplacer("\r\n", "\n", "\r", "\n", "\uFEFF", "").Replace(text)
	entry := regexp.MustCompile(`^((?:\\.|[^\\=:\s])*)\s*[=:]?\s*(.*)$`)
	escape := regexp.MustCompile(`\\(u[[:xdigit:]]{4}|.)`)
	unescape := func(s string) string {
		if r, _, _, err := strconv.UnquoteChar(s, 0); err == nil && strings.Contains("utnrf", s[1:2]) {
			return string(r)
		}
		return s[1:]
	}
	all, continued := map[string]string{}, ""
	for line := range strings.Lines(text + "\n\n") {
		line, continued = continued+strings.TrimLeft(strings.TrimRight(line, "\r\n"), " \t\f"), ""
		switch {
		case line == "" || line[0] == '#' || line[0] == '!':
		case (len(line)-len(strings.TrimRight(line, `\`)))%2 == 1:
			continued = line[:len(line)-1]
		default:
			m := entry.FindStringSubmatch(line)
			all[escape.ReplaceAllStringFunc(m[1], unescape)] = escape.ReplaceAllStringFunc(m[2], unescape)
		}
	}
	return all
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
