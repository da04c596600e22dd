package wiring

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"

	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/base/naming"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/router"
)

// route is a compiled entry of topics.routes.
type route struct {
	pattern       naming.Pattern
	topic, source naming.Template
	shared        string
}

// routes is topics.routes with the keys that its entries inherit.
type routes struct {
	c        config.Config
	list     []route
	unrouted route // its pattern and topic are not set
	// segment converts a name for use in a topic's name.
	segment func(name string) string
}

// compileRoutes compiles topics.routes. With a replayPrefix, their topics are moved away from the live ones.
func compileRoutes(c config.Config, replayPrefix string) (routes, error) {
	t := c.Topics
	source, err := naming.ParseFixedTemplate(t.Source, config.SourceFields()...)
	if err != nil {
		return routes{}, fmt.Errorf("topics.source: %w", err)
	}
	tableName, err := topicCompiler(c.Format)("{table}", "")
	if err != nil {
		return routes{}, err
	}
	all := routes{
		c: c, unrouted: route{source: source, shared: t.Shared},
		segment: func(name string) string { return tableName("", name) },
	}
	all.c.Topics.Prefix = cmp.Or(replayPrefix, t.Prefix)
	for i, entry := range t.Routes {
		r := route{source: source, shared: cmp.Or(entry.Shared, t.Shared)}
		if replayPrefix != "" {
			entry.Topic = withPrefix(entry.Topic)
		}
		var errTopic, errSource error
		if r.pattern, err = naming.CompilePattern(entry.Match); err == nil {
			r.topic, errTopic = r.pattern.Template(entry.Topic, config.TopicFields()...)
		}
		if err == nil && entry.Source != "" {
			r.source, errSource = r.pattern.Template(entry.Source, config.SourceFields()...)
		}
		if err = errors.Join(err, errTopic, errSource); err != nil {
			return routes{}, fmt.Errorf("topics.routes[%d]: %w", i, err)
		}
		all.list = append(all.list, r)
	}
	return all, nil
}

// find returns a table's route and the groups of its pattern. They are nil if no route applies.
func (rs routes) find(schema, table string) (route, []string) {
	if len(rs.list) > 0 && rs.c.Topics.Override(schema+"."+table).Topic == "" {
		for _, r := range rs.list {
			if groups := r.pattern.Match(schema, table); groups != nil {
				return r, groups
			}
		}
	}
	return rs.unrouted, nil
}

// expand fills in a template. convert is applied to the table's name and its parts.
func (rs routes) expand(t naming.Template, schema, table string, groups []string, convert func(string) string) string {
	values := map[string]string{
		"name": rs.c.Name, "prefix": rs.c.Topics.Prefix, "schema": convert(schema), "table": convert(table),
	}
	for i, group := range groups {
		values[strconv.Itoa(i)] = convert(group)
	}
	return t.Expand(values)
}

// before returns a function that names a table's topic by its route, or else with other.
func (rs routes) before(other topicFunc) topicFunc {
	return func(schema, table string) string {
		if r, groups := rs.find(schema, table); groups != nil {
			return rs.expand(r.topic, schema, table, groups, rs.segment)
		}
		return other(schema, table)
	}
}

// tableSharing returns how the tables use their live topics, which topicOf names.
func tableSharing(c config.Config, topicOf topicFunc) (extras.SharingFunc, error) {
	rs, err := compileRoutes(c, "")
	debezium, convert := c.Format.Types == config.TypesDebezium, func(name string) string { return name }
	if debezium { // Debezium's value is the topic that the table would have had
		convert = router.SanitizeTopic
	}
	// Subjects that are named after the record exist so that the tables of a topic can have different schemas.
	namedAfterTopic := debezium && c.Format.Registry.Subject == "topic"
	return func(schema, table string) extras.Sharing {
		r, groups := rs.find(schema, table)
		t := extras.Sharing{Routed: groups != nil}
		t.Shared = r.shared == config.SharedSourceInKey || r.shared == config.SharedUniqueKeys
		if r.shared == config.SharedSourceInKey {
			t.Field, t.Source = c.Topics.SourceField, rs.expand(r.source, schema, table, groups, convert)
		}
		if t.Shared && namedAfterTopic {
			if topic := topicOf(schema, table); topic != convert(c.Topics.Prefix+"."+schema+"."+table) {
				t.Namespace = topic
			}
		}
		return t
	}, err
}
