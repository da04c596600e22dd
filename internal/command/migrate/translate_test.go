package migrate

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/rogpeppe/go-internal/txtar"

	"github.com/walrelay/walrelay/internal/dev/spelled"
)

var update = flag.Bool("update", false, "rewrite the goldens and the options in docs/reference/debezium-differences.md")

const minimal = `connector.class=io.debezium.connector.postgresql.PostgresConnector
topic.prefix=shop
database.hostname=db
key.converter=JsonConverter
value.converter=JsonConverter
`

const brokerPartitions = 2 // num.partitions

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func testEnv(name string) (string, bool) { return `SECRET '\ x`, name == "PASSWORD" }

// translate uses some tables and more, each as "schema table column...". A column is text, or name:type. A type may be
// followed by ! for NOT NULL and = for a default. The key is id, and a table named whole has REPLICA IDENTITY FULL.
func translate(t *testing.T, connector, worker string, more ...string) (Translation, error) {
	t.Helper()
	c, err := ParseConnector(connector, worker)
	must(t, err)
	must(t, c.Resolve(testEnv))
	in := Input{Connector: c, File: "/shop.yaml", Cluster: Cluster{Partitions: brokerPartitions}}
	for _, line := range append([]string{
		"audit log id", "public Mixed id", "public orders id region note",
		"public outbox id payload aggregateid number:int8 at:timestamptz price:numeric",
		"public unpublished id", "public users id email phone ssn",
	}, more...) {
		f, key := strings.Fields(line), []string{"id"}
		table := Table{Schema: f[0], Name: f[1], Published: f[1] != "unpublished", Full: f[1] == "whole"}
		table.Identity, table.Key, table.DebeziumKey = key, key, key
		for _, name := range f[2:] {
			name, kind, _ := strings.Cut(name, ":")
			if name == "id" && kind == "" {
				kind = "int4!"
			}
			c := Column{Name: name, Type: strings.TrimRight(kind, "!=")}
			c.Text, c.NotNull, c.Default = c.Type == "", strings.Contains(kind, "!"), strings.Contains(kind, "=")
			c.Secret = strings.HasSuffix(name, "token")
			table.Columns = append(table.Columns, c)
		}
		in.Tables = append(in.Tables, table)
	}
	return Translate(in)
}

func unsafeOptions(tr Translation) (names []string) {
	for _, d := range tr.Differences {
		if d.Unsafe {
			names = append(names, d.Option)
		}
	}
	return names
}

func golden(t *testing.T, file, was, now string) {
	t.Helper()
	if *update {
		must(t, os.WriteFile(file, []byte(now), 0o644))
	} else if diff := cmp.Diff(was, now); diff != "" {
		t.Errorf("%s is out of date; run this test with -update:\n%s", file, diff)
	}
}

// Each archive has a connector, a worker and the result.
func TestTranslationsLoadAndContainNoSecrets(t *testing.T) {
	files, err := filepath.Glob("testdata/translate/*.txtar")
	must(t, err)
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			a, err := txtar.ParseFile(file)
			must(t, err)
			tr, err := translate(t, string(a.Files[0].Data), string(a.Files[1].Data))
			must(t, err)
			was := string(txtar.Format(a))
			a.Files[2].Data = fmt.Appendf(nil, "%s# must be accepted: %v\n", tr.YAML, unsafeOptions(tr))
			golden(t, file, was, string(txtar.Format(a)))
			if _, err := tr.Config(testEnv); err != nil || strings.Contains(string(tr.YAML), "SECRET") {
				t.Errorf("a secret, or error %v", err)
			}
			spelled.NoDefaults(t, file, tr.YAML)
		})
	}
}

func TestAnOptionThatHidesDataIsNeverDroppedSilently(t *testing.T) {
	for _, options := range []string{
		"column.include.list=public.users.id", "column.exclude.list=.*ssn", "column.exclude.list=public.users.later",
		"column.exclude.list=public.users.(?!id).*", "column.blacklist=public.users.ssn", "table.whitelist=a.b",
		"column.exclude.list=${vault:a:b}", "column.mask.with.x.chars=public.users.ssn",
		"column.mask.hash.v2.MD5.with.salt.SECRET=public.users.ssn", "column.mask.hash.MD5.with.salt.SECRET=(",
		"column.truncate.to.2.chars=public.users.id", "table.exclude.list=public.tmp_[0-9]+",
		"table.exclude.list=public.mixed", "table.exclude.list=public.user.", "message.prefix.exclude.list=a",
		"schema.include.list=public\ntable.include.list=.*.users", "slot.stream.params=origin=none",
		"snapshot.select.statement.overrides.public.users=SELECT 'SECRET'", "skip.messages.without.change=true",
		"transforms=a\ntransforms.a.type=io.debezium.transforms.Filter", "post.processors=a", "converters=a",
		"transforms=a\ntransforms.a.type=ExtractNewRecordState\ntransforms.a.drop.fields.header.name=b",
		"value.converter=com.example.Encrypting", "producer.override.interceptor.classes=a",
	} {
		tr, err := translate(t, minimal+options, "")
		if err == nil && unsafeOptions(tr) == nil || strings.Contains(fmt.Sprint(err, string(tr.YAML)), "SECRET") {
			t.Errorf("%s: error %v, and:\n%s", options, err, tr.YAML)
		}
	}
}

func TestDefaultsMakeNoDifference(t *testing.T) {
	var text strings.Builder
	for name, value := range defaults() {
		fmt.Fprintf(&text, "%s=%s\n", name, value)
	}
	tr, err := translate(t, text.String()+minimal, "")
	must(t, err)
	if _, err := tr.Config(testEnv); err != nil || tr.Differences != nil {
		t.Error(err, tr.Differences)
	}
	spelled.NoDefaults(t, "the translation", tr.YAML)
}

func TestTheOptionTableIsCurrent(t *testing.T) {
	const page = "../../../docs/reference/debezium-differences.md"
	const mark = "options.txt. -->\n"
	text, err := os.ReadFile(page)
	must(t, err)
	reference, err := os.ReadFile("../../../docs/reference/configuration.md")
	must(t, err)
	intro, _, _ := strings.Cut(string(text), mark)
	var translated, unsafe, harmless optionTable
	var ignored []string
	for _, option := range slices.Sorted(maps.Keys(defaults())) {
		r, found := ruleFor(option)
		if r.key != "" {
			r.key = "`" + r.key + "`"
		}
		if !found || !strings.Contains(string(reference), r.key) {
			t.Errorf("options.txt lacks %s, or its key does not exist", option)
		}
		option = strings.NewReplacer("(d+)", "N", "([^.]+)", "HASH", "(.+)", "SALT").Replace(option)
		tr, _ := translate(t, minimal+strings.Replace(option, ".N.", ".1.", 1)+"=7", "") // 7 may be invalid
		if strings.Contains(string(tr.YAML), ": no counterpart") != strings.HasPrefix(r.status, statusMissing) {
			t.Errorf("%s is listed as %q, but gives %v", option, r.status, tr.Differences)
		}
		switch option = "`" + option + "`"; {
		case r.status == statusUnsafe:
			unsafe.add(option, r.remark)
		case r.status == statusMissing:
			harmless.add(option, r.remark)
		case r.key == "":
			ignored = append(ignored, option)
		default:
			translated.add(option, strings.TrimSuffix(r.key+" ("+r.remark+")", " ()"))
		}
	}
	now := intro + mark +
		"\n`migrate` translates these options:\n" + translated.markdown("key") +
		"\nThese have no counterpart. Unless they have their defaults, you must accept the difference:\n" +
		unsafe.markdown("remark") +
		"\nThese have no counterpart either, and only get a note:\n" + harmless.markdown("remark") +
		"\n| walrelay does not need these options |\n| --- |\n| " + strings.Join(ignored, ", ") + " |\n"
	golden(t, page, string(text), now)
}

// optionTable is a table of the manual. Options with the same outcome share a row.
type optionTable []optionRow

type optionRow struct{ options, outcome string }

func (rows *optionTable) add(option, outcome string) {
	if i := slices.IndexFunc(*rows, func(r optionRow) bool { return r.outcome == outcome }); i >= 0 {
		(*rows)[i].options += ", " + option
		return
	}
	*rows = append(*rows, optionRow{option, outcome})
}

func (rows *optionTable) markdown(outcome string) string {
	text := "\n| option | " + outcome + " |\n| --- | --- |\n"
	for _, r := range *rows {
		text += "| " + r.options + " | " + r.outcome + " |\n"
	}
	return text
}
