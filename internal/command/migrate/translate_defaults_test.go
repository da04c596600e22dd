package migrate

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/config"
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

func TestOnlyTheLaterDefaultsThatKeepRecordsAreWritten(t *testing.T) {
	c, tr := loaded(t, "", "")
	if first := config.Default().Source; c.Source.Hold <= first.Hold || c.Source.TOAST != first.TOAST {
		t.Errorf("want the longer hold, and no lookups:\n%s", tr.YAML)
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
