package migrate

import (
	"slices"
	"strings"
	"testing"
)

const (
	plain  = "key.converter.schemas.enable=false\nvalue.converter.schemas.enable=false\n"
	unwrap = plain + "transforms=a\ntransforms.a.type=ExtractNewRecordState\n"
	outbox = plain + "transforms=a\ntransforms.a.type=EventRouter\ntable.include.list=public.outbox\n"
	route  = "transforms=a\ntransforms.a.type=RegexRouter\ntransforms.a.replacement=$1\ntransforms.a.regex="
	shards = "transforms=a\ntransforms.a.type=ByLogicalTableRouter\ntransforms.a.topic.replacement=$1.all\n" +
		"transforms.a.topic.regex=(.*)_p([0-9]+)\n"
	registry = "value.converter=AvroConverter\nvalue.converter.schema.registry.url=http://registry\n"
	bearer   = plain + registry + "value.converter.bearer.auth."
	reselect = "post.processors=a\npost.processors.a.type=ReselectColumnsPostProcessor\n"
)

func TestOnlyRealDifferencesMustBeAccepted(t *testing.T) {
	const (
		beat      = "heartbeat.action.query=UPDATE orders SET note = now()\n"
		placement = "transforms.a.table.fields.additional.placement="
		deletes   = "transforms.a.delete.tombstone.handling.mode="
		nulls     = "value.converter.replace.null.with.default"
		unchanged = "skip.messages.without.change"
	)
	// text must be in the configuration, or with a leading ! must not.
	for _, c := range []struct{ options, table, accept, text string }{
		{"table.exclude.list=.*secret.*", "", "table.include.list", "!secret"},
		{"table.include.list=public.users,.*later.*", "", "table.include.list", "!later"},
		{"schema.include.list=public\ntable.include.list=public.*", "", "", "!public*"},
		{"table.include.list=public.users,public.unpublished", "", "", "!!public"},
		{"slot.drop.on.stop=true", "", "slot.drop.on.stop", "!not used"},
		{"database.server.id=1\noffset.flush.interval.ms=0\noffset.storage.file.filename=a", "", "", "!counterpart"},

		{plain, "", "", "skip: - truncate"},
		{plain, "a b id n:int4=", nulls, "a.b.n"},
		{plain + nulls + "=false", "a b id n:int4=", nulls, "!a.b.n"},
		{plain + "column.exclude.list=a.b.n", "a b id n:int4=", "", `exclude: - "n"`},
		{plain, "a b id n:int4!", "before", "a.b.n"},
		{plain, "a whole id n:int4!", "", "!before"},
		{"", "a whole id n:int4!", "value.converter.schemas.enable", "a.whole.n"},
		{plain, "a b id:numeric!", "keys", "a.b.id"},
		{unwrap + deletes + "delete-to-tombstone\nskipped.operations=none", "a b id n:int4!", "", "skip: - truncate"},
		{unwrap + deletes + "rewrite\n" + nulls + "=false", "a b id n:int4=", "transforms.a.replace.null.with.default", "a.b.n"},
		{unwrap + "transforms.a.drop.tombstones=true", "", "transforms.a", "!deletes:"},
		{reselect + "post.processors.a.reselect.unavailable.values=false", "", "post.processors.a", "!lookup"},
		{unchanged + "=true\ntable.include.list=a.whole,audit.log", "a whole id", "", "skip-unchanged: a.whole: {} slot"},
		{unchanged + "=true", "a whole id", unchanged, "add new ones"},

		{outbox + "skipped.operations=u,d", "", "", "!partitions: 1"},
		{outbox + "transforms.a.table.field.event.key=at", "", "", "aggregate_id: at"},
		{outbox + "key.converter=StringConverter", "", "", "event-router: true json-strings: true"},
		{outbox + "key.converter=StringConverter\ntransforms.a.table.field.event.key=price", "", "transforms.a", "price"},
		{outbox + placement + "at:header,price:envelope", "", "", "headers: - at"},
		{outbox + placement + "price:header", "", "transforms.a", "in the header"},
		{outbox + "transforms.a.table.expand.json.payload=true", "", "transforms.a.table.expand.json.payload", "json-key"},
		{outbox + "table.include.list=a.b", "a b id payload aggregateid:=", "transforms.a", "sends the default"},
		{outbox + beat + "table.include.list=public.outbox,public.orders", "", "", "!- public.orders"},

		{route + "shop[.](.*)", "", "", "table: '{schema}.{table}'"},
		{plain + route + "(.*)_p[0-9]+", "", "", "- match: (.*)_p[0-9]+ shared: unique-keys topic: '{prefix}.$1'"},
		{plain + route + "(.*)(?:orders|users)", "", "", "!overrides"},
		{route + "(.*)(?:orders|users)\ntable.include.list=public.orders,public.users", "", "transforms", "named after"},
		{plain + route + "(.*)_p.*?", "a b_p1 id", "transforms.a", "match: a\\.b_p1 shared: unique-keys topic: shop.a.b1"},
		{shards, "a b_p1 id", "", "source: '{prefix}.$0' topic: '{prefix}.$1.all' source-field: __dbz__physicalTableIdentifier"},
		{shards + "transforms.a.key.field.regex=(.*)_p([0-9]+)\ntransforms.a.key.field.replacement=$2", "", "", "source: $2"},
		{shards + "transforms.a.key.field.regex=.*(.)\ntransforms.a.key.field.replacement=$1", "a b_p1 id", "transforms.a", `source: "1"`},

		{registry, "", "key.converter", "!schemas-enable"},
		{bearer + "token=SECRET", "", "", "token: ${file:/shop.yaml.registry-token}"},
		{bearer + strings.Join([]string{
			"credentials.source=OAUTHBEARER", "issuer.endpoint.url=https://login", "client.id=a", "client.secret=SECRET",
			"scope=b", "logical.cluster=c", "identity.pool.id=d",
		}, "\nvalue.converter.schema.registry.bearer.auth."), "", "", "identity-pool: d logical-cluster: c scope: b"},
		{bearer + "credentials.source=SASL_OAUTHBEARER_INHERIT", "", "value.converter.bearer.auth.credentials.source", "!token:"},

		{"column.exclude.list=a.b.cafe\u0301", "a b id caf\u00e9", "column.exclude.list", "exclude: - caf\u00e9"},
		{"column.truncate.to.1.chars=a.b.caf\u00e9", "a b id cafe\u0301", "column.truncate.to.1.chars", "truncate: 1"},
		{"column.exclude.list=A.b.caf\u00e9", "a b id caf\u00e9", "", "exclude: - caf\u00e9"},
		{"table.include.list=a.\u00c9,audit.log", "a \u00e9 id", "", "!- a."},
	} {
		var more []string
		if c.table != "" {
			more = []string{c.table}
		}
		tr, err := translate(t, minimal+c.options, "", more...)
		must(t, err)
		accept := strings.Join(slices.Compact(unsafeOptions(tr)), ",")
		text, absent := strings.CutPrefix(c.text, "!")
		found := strings.Contains(strings.Join(strings.Fields(string(tr.YAML)), " "), text)
		if _, err := tr.Config(testEnv); err != nil || accept != c.accept || found == absent {
			t.Errorf("%q: error %v; must accept %q, want %q and %q:\n%s", c.options, err, accept, c.accept, c.text, tr.YAML)
		}
	}
}

func TestNoOptionDisappearsWithoutAWord(t *testing.T) {
	for _, options := range []string{
		"heartbeat.action.query=a", "max.batch.size=7", "value.converter.replace.null.with.default=false",
		"predicates.a.type=a", "database.server.name=a", "message.key.columns=a.b:c", "topic.heartbeat.prefix=a",
		"include.unknown.datatypes=true", "producer.override.ssl.truststore.type=JKS", registry + "value.converter.schemas.enable=true",
		outbox + "transforms.a.table.field.event.schema.version=number", "key.converter=\nkey.converter.schemas.enable=false",
	} {
		option, _, _ := strings.Cut(options[strings.LastIndex(options, "\n")+1:], "=")
		tr, err := translate(t, minimal+options, "key.converter=JsonConverter")
		if err != nil || !strings.Contains(string(tr.YAML), option) {
			t.Errorf("%s: error %v, and:\n%s", option, err, tr.YAML)
		}
	}
}
