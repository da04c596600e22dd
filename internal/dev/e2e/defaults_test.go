package e2e

// The following methods take back one default, for a test whose subject is something else.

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

// disableLookups lets an update omit its unchanged large values. It also turns compaction off.
func (c *testConnector) disableLookups() {
	mergeYAML(c.config, yamlMap{"source": yamlMap{"toast": "omit"}})
}

func (c *testConnector) omitsLargeValues() bool {
	source, _ := c.config["source"].(yamlMap)
	return source["toast"] == "omit"
}
