package config

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"

	"github.com/walrelay/walrelay/internal/base/naming"
)

// Route names the topic of the tables that match a pattern.
type Route struct {
	Match  string `yaml:"match"`  // RE2 over the whole of schema.table
	Topic  string `yaml:"topic"`  // a template like Topics.Table, with $1 for a group
	Shared string `yaml:"shared"` // "": Topics.Shared
	Source string `yaml:"source"` // "": Topics.Source; it may have groups too
}

// Values of topics.shared.
const (
	SharedRefuse      = "refuse"
	SharedSourceInKey = "source-in-key"
	SharedUniqueKeys  = "unique-keys"
)

// TopicFields lists the fields of a template for a table's topic.
func TopicFields() []string { return []string{"prefix", "schema", "table"} }

// SourceFields lists the fields of topics.source.
func SourceFields() []string { return append([]string{"name"}, TopicFields()...) }

// sharing validates topics.routes and the keys that belong to topics.shared.
func (v *validator) sharing(c Config) {
	t := c.Topics
	// Such a name is valid in every format, so it is never adjusted.
	if !regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`).MatchString(t.SourceField) {
		v.report("topics.source-field", quoteEmpty(t.SourceField), "is not a valid name of a field",
			"write letters, digits and _, such as __source")
	}
	parsed, err := naming.ParseFixedTemplate(t.Source, SourceFields()...)
	if err != nil || len(parsed) == 0 {
		v.report("topics.source", quoteEmpty(t.Source), fmt.Sprint(cmp.Or[any](err, "is empty")), sourceRemedy)
	}
	v.keyHoldsSource("topics.shared", t.Shared, c.Format)
	for i, r := range t.Routes {
		path := fmt.Sprintf("topics.routes[%d]", i)
		v.tableRoute(path, r)
		v.keyHoldsSource(path+".shared", r.Shared, c.Format)
		if r.Source != "" && cmp.Or(r.Shared, t.Shared) != SharedSourceInKey {
			v.report(path+".source", r.Source, "requires shared: "+SharedSourceInKey, "set that, or remove source")
		}
	}
}

const sourceRemedy = "write a template of {name}, {prefix}, {schema} and {table} that differs for each table"

func (v *validator) keyHoldsSource(path, shared string, f Format) {
	if shared == SharedSourceInKey && f.Key == "string" {
		v.report(path, shared, "adds a field to each key, but with format.key string a key has only one",
			"choose another format.key, or write "+SharedUniqueKeys+" if no two tables ever have the same key")
	}
}

func (v *validator) tableRoute(path string, r Route) {
	pattern, err := naming.CompilePattern(r.Match)
	if err != nil {
		v.report(path+".match", r.Match, "is not a regular expression in RE2 syntax: "+err.Error(),
			`write for example 'tenant_\d+\.(.*)', in single quotes`)
	}
	if v.reportedWithin(path + ".match") {
		return
	}
	const remedy = "write a template of letters, digits, . _ -, {prefix}, {schema}, {table} and groups such as $1"
	if topic, err := pattern.Template(r.Topic, TopicFields()...); err != nil {
		v.report(path+".topic", r.Topic, err.Error(), remedy)
	} else if reason := topicTemplateProblem(topic); reason != "" {
		v.report(path+".topic", r.Topic, reason, remedy)
	} else if reason := reservedTopic(strings.ReplaceAll(r.Topic, "{prefix}", v.prefix), v.reserved); reason != "" {
		v.report(path+".topic", r.Topic, reason, "write another name")
	}
	if _, err := pattern.Template(r.Source, SourceFields()...); err != nil {
		v.report(path+".source", r.Source, err.Error(), sourceRemedy)
	}
}
