package migrate

import (
	_ "embed"
	"strings"
	"sync"

	"github.com/walrelay/walrelay/internal/config"
)

var (
	//go:embed options.txt
	optionsText string
	// defaultsText is the connector's ConfigDef, as testdata/Options.java prints it.
	//go:embed defaults.properties
	defaultsText string
)

// The statuses are explained in options.txt.
const (
	statusSame      = "same"
	statusNotNeeded = "not needed"
	statusMissing   = "missing"
	statusUnsafe    = "missing!"
)

// rule is a line of options.txt.
type rule struct {
	options             config.PrefixGlobs
	status, key, remark string
}

var rules = sync.OnceValue(func() (all []rule) {
	for line := range strings.Lines(optionsText) {
		if f := strings.Split(line, "|"); len(f) == 4 && line[0] != '#' {
			all = append(all, rule{
				strings.Fields(f[0]), strings.TrimSpace(f[1]), strings.TrimSpace(f[2]), strings.TrimSpace(f[3]),
			})
		}
	}
	return all
})

func ruleFor(option string) (r rule, found bool) {
	for _, r := range rules() {
		if r.options.Match(option) {
			return r, true
		}
	}
	return rule{status: statusUnsafe, remark: "it may hide or change data"}, false
}

// defaults returns Debezium's options with their default values. The map must not be modified.
var defaults = sync.OnceValue(func() map[string]string {
	all, err := parseProperties(defaultsText)
	if err != nil {
		panic(err) // the text is embedded
	}
	for name, value := range all {
		all[name] = strings.Trim(strings.TrimPrefix(value, "class "), "[]")
	}
	return all
})

// mayBeRead matches the options outside the connector's ConfigDef that can change data all the same. Debezium and Kafka
// Connect ignore all other names.
const mayBeRead = `transforms* predicates* *converter* post.processors.* *reselect.* debezium.* ` + // of plug-ins
	`database.* driver.* ` + // passed on to the JDBC driver
	// Those of other releases and distributions:
	`*whitelist *blacklist *clude.list column.* table.* schema.* message.* field.* topic.* snapshot.* slot.* ` +
	`publication.* heartbeat.* transaction.* source.* output.* *.mode *.strategy *.placeholder ` +
	`sanitize.field.names money.fraction.digits after.state.only`

// ignoredByDebezium reports whether an option has no effect on the connector that is migrated.
func (t *translator) ignoredByDebezium(option string) bool {
	if _, known := ruleFor(option); known {
		return false
	}
	successor := strings.NewReplacer("whitelist", "include.list", "blacklist", "exclude.list").Replace(option)
	if successor != option && t.isSet(successor) {
		return true // the releases that know both names prefer the new one
	}
	return !config.PrefixGlobs(strings.Fields(mayBeRead)).Match(option)
}
