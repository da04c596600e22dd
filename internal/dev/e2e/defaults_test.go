package e2e

// The usual reasons for pinning set 1.
const (
	eventsBecomeDeadLetters = "an event that cannot be delivered follows dead-letter.on-error; with set 2 it waits"
	outboxEndsWithItsEntry  = "an outbox ends with its entry; set 2 refuses to start while its table is published"
	unreadOutboxIsPassed    = "the stream passes an outbox that it may not read; with set 2 it waits for the grant"
	oldRecordsStay          = "earlier records keep their columns; set 2 sends those rows again"
	largeValuesAreOmitted   = "an update omits its unchanged large values; set 2 looks them up"
	lostRowsAreReported     = "the rows of a removed partition cause a warning; set 2 keeps them without one"
	detachedAreCaptured     = "a pattern selects a detached partition; set 2 ignores it"
	recordsAreDebeziums     = "Debezium neither compacts topics nor looks up values, and so migrate writes set 1"
)

// The following methods take back one value of set 2, for a test whose subject is something else.

// allowDeadEvents lets the stream pass an event that cannot be delivered.
func (c *testConnector) allowDeadEvents() {
	mergeYAML(c.config, yamlMap{"dead-letter": yamlMap{"events": "on-error"}})
}

// disableCompaction is for a test that writes old records after newer ones.
func (c *testConnector) disableCompaction() {
	mergeYAML(c.config, yamlMap{"topics": yamlMap{"compact-after": "0s"}})
}

// disableAudit is for a test that counts or holds requests, or measures the stream's cost. The audit would add its
// own, at a moment that no test controls.
func (c *testConnector) disableAudit() {
	mergeYAML(c.config, yamlMap{"audit": yamlMap{"enabled": false}})
}

// omitDefaults removes the key "defaults", which releases before 0.8.0 refuse. The file then has set 1.
func (c *testConnector) omitDefaults() { delete(c.config, "defaults") }

func (c *testConnector) hasSet1() bool {
	return c.config["defaults"] == nil || c.config["defaults"] == 1
}

// truncateKey is the key of a truncate in the topic of a table with a key. A compacted topic rejects a null key.
func (c *testConnector) truncateKey() []byte {
	if c.hasSet1() {
		return nil
	}
	return []byte("{}")
}
