package migrate

import (
	"strings"

	"github.com/walrelay/walrelay/internal/config"
)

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
