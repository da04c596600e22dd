package migrate

import (
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/dev/spelled"
)

// loaded returns the configuration of a connector that needs no --accept.
func loaded(t *testing.T, options, worker string) (config.Config, Translation) {
	t.Helper()
	tr, err := translate(t, minimal+options, worker)
	must(t, err)
	c, err := tr.Config(testEnv)
	if err != nil || unsafeOptions(tr) != nil {
		t.Fatalf("error %v, problems %q:\n%s", err, unsafeOptions(tr), tr.YAML)
	}
	return c, tr
}

func TestWhatDebeziumLeavesUnsetGetsItsDefault(t *testing.T) {
	type settings struct {
		codec, onError string
		partitions     int
		maxMessage     string
	}
	const large = "producer.max.request.size=5000000\n"
	for _, c := range []struct {
		options, worker string
		want            settings
	}{
		{"", "", settings{"none", "stop", brokerPartitions, ""}},
		{"", large + "compression.type=lz4", settings{"none", "stop", brokerPartitions, ""}},
		{"", large + "producer.compression.type=GZIP", settings{"gzip", "stop", brokerPartitions, "5000000"}},
		{producer + "compression.type=zstd", "producer.compression.type=gzip", settings{"zstd", "stop", brokerPartitions, ""}},
		{"errors.tolerance=all\ntopic.creation.default.partitions=9", "", settings{"none", "dead-letter", 9, ""}},
		{
			"event.processing.failure.handling.mode=warn\ntopic.creation.default.partitions=-1", "",
			settings{"none", "dead-letter", brokerPartitions, ""},
		},
	} {
		file, _ := loaded(t, c.options, c.worker)
		got := settings{file.Kafka.Compression, file.DeadLetter.OnError, file.Topics.Partitions, file.Topics.Config[maxMessageBytes]}
		if got != c.want {
			t.Errorf("%q, %q: got %+v, want %+v", c.options, c.worker, got, c.want)
		}
	}
}

func TestTheFileStatesOnlyChoices(t *testing.T) {
	_, tr := loaded(t, "heartbeat.interval.ms=10000\ntopic.creation.default.partitions=6\n", "producer.compression.type=lz4")
	spelled.NoDefaults(t, "the translation", tr.YAML)
}

func TestATranslatedFileHasLookupsAndCompactionAndStopsLikeDebezium(t *testing.T) {
	c, tr := loaded(t, "", "")
	if c.Source.TOAST != config.TOASTLookup || c.Topics.CompactAfter == 0 || c.Format.Oversize == config.OversizeTrim {
		t.Errorf("want lookups, compaction and no trimmed rows:\n%s", tr.YAML)
	}
}

func TestRepairsAreOffOnlyIfDebeziumTookNoSnapshot(t *testing.T) {
	for mode, want := range map[string]string{
		"": "initial", "initial": "initial", "WHEN_NEEDED": "initial", "no_data": "never", "never": "never",
	} {
		if c, _ := loaded(t, "snapshot.mode="+mode, ""); c.Snapshot.Mode != want {
			t.Errorf("snapshot.mode=%s gives %s, want %s", mode, c.Snapshot.Mode, want)
		}
	}
}

func TestTheSecretsThatDebeziumSendsAreIncludedAndNamed(t *testing.T) {
	const table = "public.cards"
	for options, want := range map[string][]string{
		"": {"*", "token", "old_token"},
		"column.exclude.list=public.cards.old_token":             {"*", "token"},
		"column.mask.with.3.chars=public.cards.old_token":        {"*", "token"},
		"column.include.list=public.cards.id,public.cards.token": {"id", "token"},
	} {
		tr, err := translate(t, minimal+options, "", "public cards id token old_token")
		must(t, err)
		c, err := tr.Config(testEnv)
		must(t, err)
		isNamed := slices.ContainsFunc(tr.Differences, func(d Difference) bool {
			return d.Option == "secrets" && strings.Contains(d.Effect, table+".token")
		})
		if got := c.Source.Columns[table].Include; !slices.Equal(got, want) || !isNamed {
			t.Errorf("%s: includes %q, want %q and a note:\n%s", options, got, want, tr.YAML)
		}
		tables := []Table{{Schema: "public", Name: "cards", Columns: []Column{{Name: "token", Secret: true}}}}
		older := c
		older.Source.Columns = nil
		if VerifyFile(c, c, tables) != nil || VerifyFile(older, c, tables) == nil {
			t.Errorf("%s: want only the file without the entry refused", options)
		}
	}
}

func TestPluginsThatAreNotListedAreOnlyNamed(t *testing.T) {
	for _, option := range []string{"transforms.ab.type", "post.processors.a.type"} {
		_, tr := loaded(t, "transforms=a\ntransforms.a.type=RegexRouter\ntransforms.a.regex=(.*)\ntransforms.a.replacement=$1\n"+
			option+"=ExtractNewRecordState", "")
		if text := string(tr.YAML); !strings.Contains(text, option) || strings.Contains(text, "envelope") {
			t.Errorf("%s is applied, or not named:\n%s", option, text)
		}
	}
}
