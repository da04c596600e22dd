package config

import (
	"strings"
	"testing"
)

func TestMistakesInExtrasAreReportedAndTheirRemediesWork(t *testing.T) {
	const override = "topics: {overrides: {public.t: {%}}}"
	for _, tt := range []struct{ text, wrong, right, problem string }{
		{override, "headers: {position: a}", "headers: {place: a}", "writes itself"},
		{override, "headers: {context.user: a}", "headers: {user: a}", "writes itself"},
		{override, "partition-by: [a, a]", "partition-by: [a]", "in the list already"},
		{override, "partition-hash: java", "", "without partition-by"},
		{override, "partition-by: [a], partition-hash: java", "partition-by: [a], partition-hash: java, partitions: 2", "needs partitions"},
		{"format: {envelope: false, add-fields: [version]%}", "", ", version: true", "not a field"},
		{`format: {version: true, add-headers-prefix: "", add-headers: [%]}`, "version", `"version:v"`, "already in use"},
		{"format: {value: %, schema-registry: {kind: glue}}", "protobuf", "avro", "not supported with Glue"},
		{"format: {value: avro, schema-registry: {region: eu-west-1, %}}", `url: "http://r"`, "kind: glue", "only Glue"},
		{"format: {value: avro, schema-registry: {kind: glue, region: %}}", "a.b/c", "eu-west-1", "AWS region"},
		{"format: {envelope: false, add-fields: [%]}", "context.", "context.archived", "names no entry"},
		{"format: {envelope: false, add-fields: [context.a_b, %]}", "context.a.b", `"context.a.b:c"`, "already in use"},
		{"format: {add-headers: [%]}", "context.user", "", "a header already"},
		{"outbox: [{message-prefix: %}]", "ctx", "events", "also the message-prefix"},
	} {
		parse := func(part string) error {
			_, err := Parse([]byte("name: a\nkafka: {brokers: [\"k:9092\"]}\nsource: {dsn: \"postgres://db/a\", context-prefix: ctx}\n"+
				strings.Replace(tt.text, "%", part, 1)), nil, nil)
			return err
		}
		if err := parse(tt.wrong); err == nil || !strings.Contains(err.Error(), tt.problem) {
			t.Errorf("%s: %v, want %q", tt.wrong, err, tt.problem)
		}
		if err := parse(tt.right); err != nil {
			t.Errorf("%s: %v", tt.right, err)
		}
	}
}

func TestAFieldFromTheContextNeedsItsPrefix(t *testing.T) {
	_, err := Parse([]byte(minimal("format: {envelope: false, add-fields: [context.archived]}\n")), nil, nil)
	if err == nil || !strings.Contains(err.Error(), "without source.context-prefix") {
		t.Errorf("got %v, want a problem that names the missing key", err)
	}
}
