package migrate

import (
	"slices"
	"strings"
	"testing"
)

func TestSignalsStatementsIdentitiesAndMetadataAreTranslated(t *testing.T) {
	const (
		users     = "table.include.list=public.users\n"
		signal    = "signal.data.collection"
		override  = "snapshot.select.statement.overrides.public.users"
		statement = "snapshot.select.statement.overrides=public.users\n" + override + "=SELECT * FROM public.users "
		autoset   = "replica.identity.autoset.values"
		include   = "column.include.list"
		routing   = users + "transforms=x\ntransforms.x.type=io.debezium.transforms.partitions.PartitionRouting\n" +
			"transforms.x.partition.topic.num=4\ntransforms.x.partition.payload.fields="
		changed = "transforms=x\ntransforms.x.type=ExtractChangedRecordState\ntransforms.x.header.changed.name="
		whole   = "table.include.list=public.whole\n"
		beat    = "heartbeat.action.query=UPDATE orders SET note = '$' || '{x}'\n"
	)
	// text must be in the configuration, or with a leading ! must not.
	for _, c := range []struct{ options, accept, text string }{
		{users + signal + "=audit.log", "", "signal-table: audit.log"},
		{users + signal + "=audit.log\n" + include + "=public.users.id", "", "!audit.log:"},
		{signal + "=public.unpublished", signal, "!signal-table:"},
		{signal + "=audit.log\nsignal.enabled.channels=source,kafka", "signal.enabled.channels", "signal-table:"},

		{statement + "WHERE id > 4 ORDER BY id DESC", "", "rows: public.users: id > 4"},
		{statement + "WHERE id > 4 LIMIT 3", override, "!rows:"},
		{statement + "u JOIN orders USING (id)", override, "!rows:"},

		{autoset + "=public.*:FULL,audit.log:INDEX Log_Id", "", "audit.log: index log_id public*.*: full"},
		{autoset + "=(.*).users:DEFAULT", "", "'*.users': default"},
		{autoset + "=public.[a-z]+s:FULL", autoset, "public.orders: full public.users: full"},
		{autoset + "=public.users:NOTHING", autoset, "!replica-identity:"},

		{routing + "change.id,change.absent", "", "partition-by: - id partition-hash: java partitions: 4"},
		{routing + "change.email", "transforms.x", "!partition-by:"},
		{routing + "after.id", "transforms.x", "!partition-by:"},
		{routing + "change.id\ntransforms.x.partition.hash.function=murmur", "transforms.x", "!partition-by:"},
		{whole + changed + "changed", "", "changed-columns: true"},
		{whole + changed + "Changed", "transforms.x", "changed-columns: true"},
		{users + changed + "changed", "transforms.x", "changed-columns: true"},

		{beat + "heartbeat.interval.ms=500", "", "heartbeat-query: UPDATE orders SET note = '$' || '{x}'"},
		{beat, "", "not used: heartbeat.action.query"},
		{"provide.transaction.metadata=true\ntopic.transaction=tx", "", "transactions: shop.tx"},

		{`datatype.propagate.source.type=.+VARCHAR,a{1\\,2}`, "", "propagate-types: - .+VARCHAR - a{1,2}"},
		{plain + "column.propagate.source.type=.*", "", "not used: column.propagate.source.type"},

		{users + include + "=public.users.(id|email)", "", "include: - id - email"},
		{users + include + `=public\\.users\\..*`, "", "!columns:"},
		{users + include + "=public.users.(id|e.*)", include, "include: - id - email"},
		{users + include + "=public.users.(id|later)", include, "include: - id"},
	} {
		tr, err := translate(t, minimal+c.options, "", "public whole id")
		must(t, err)
		accept := strings.Join(slices.Compact(unsafeOptions(tr)), ",")
		text, absent := strings.CutPrefix(c.text, "!")
		found := strings.Contains(strings.Join(strings.Fields(string(tr.YAML)), " "), text)
		if _, err := tr.Config(testEnv); err != nil || accept != c.accept || found == absent {
			t.Errorf("%q: error %v; must accept %q, want %q and %q:\n%s", c.options, err, accept, c.accept, c.text, tr.YAML)
		}
	}
}
