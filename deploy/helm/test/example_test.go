package test

import (
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/walrelay/walrelay/internal/config"
)

func TestTheExampleFileCanBePastedIntoTheValues(t *testing.T) {
	example, err := os.ReadFile("../../walrelay.yaml")
	if err != nil {
		t.Fatal(err)
	}
	want, err := config.Parse(example, func(name string) (string, bool) { return "value of " + name, true }, os.ReadFile)
	if err != nil {
		t.Fatal(err)
	}
	values := "connectors:\n  shop:\n    adminToken: {name: s}\n    config:" +
		strings.ReplaceAll("\n"+string(example), "\n", "\n      ")
	got := mustRender(t, values).mustConfig(t, "relay-shop", nil)
	if got.Admin.Listen != ":8642" || got.Admin.Token.IsZero() {
		t.Errorf("the example overrides the chart's admin settings: %v", got.Admin)
	}
	got.Admin, got.Warnings = want.Admin, want.Warnings
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got\n%+v\nwant\n%+v", got, want)
	}
}

func TestTheManualsValuesGiveEventsAConnectorOfTheirOwn(t *testing.T) {
	page, err := os.ReadFile("../../../docs/how-to/deploy.md")
	if err != nil {
		t.Fatal(err)
	}
	_, values, _ := strings.Cut(string(page), "# values.yaml\n")
	values, _, _ = strings.Cut(values, "```")
	o := mustRender(t, values)
	events, tables := o.mustConfig(t, "relay-shop-events", nil), o.mustConfig(t, "relay-shop", nil)
	if len(events.Outbox) != 1 || events.Source.Capture("public", "orders") {
		t.Errorf("the connector for events has the outboxes %v and the tables %v", events.Outbox, events.Source.Tables)
	}
	if len(tables.Outbox) != 0 || tables.Source.Capture("public", "outbox") {
		t.Errorf("the connector for tables has the outboxes %v and the tables %v", tables.Outbox, tables.Source.Tables)
	}
}

func TestWordsThatHelmReadsAsBooleans(t *testing.T) {
	withDefaults := func(section string) string { return shop + "defaults: {config: {" + section + "}}" }
	for _, key := range []string{`on`, `"on"`} {
		c := mustRender(t, withDefaults("dead-letter: {"+key+": [route]}")).mustConfig(t, "relay-shop", nil)
		if !slices.Equal(c.DeadLetter.On, []string{"route"}) {
			t.Errorf("%s: got %v", key, c.DeadLetter.On)
		}
	}
	for _, hidden := range []string{`exclude: [x, "y"]`, `mask: {"no": sha256}`} {
		section := "source: {columns: {public.t: {" + hidden + "}}}"
		_, err := render(withDefaults(strings.ReplaceAll(section, `"`, "")))
		if err == nil || !strings.Contains(err.Error(), "in quotes") {
			t.Errorf("%s without quotes: got %v", hidden, err)
		}
		mustRender(t, withDefaults(section)).mustConfig(t, "relay-shop", nil)
	}
}

func TestEachShardAndItsJobsGetTheSidecar(t *testing.T) {
	o := mustRender(t, shop+`    shards: [a, b]
    jobs: {check: true}
    sidecars: [{name: proxy, image: proxy, args: ["db-${SHARD}"]}]`)
	for _, pod := range []corev1.PodSpec{
		o.deployments["relay-shop-b"].Spec.Template.Spec, o.jobs["relay-shop-b-check"].Spec.JobTemplate.Spec.Template.Spec,
	} {
		if c := pod.InitContainers[0]; c.Args[0] != "db-b" || *c.RestartPolicy != corev1.ContainerRestartPolicyAlways {
			t.Errorf("the sidecar is %v", c)
		}
	}
}

func TestTheTemporaryVolumeIsLimited(t *testing.T) {
	for values, want := range map[string]string{"": "20Gi", "    tmpSizeLimit: 1Ti": "1Ti", `    tmpSizeLimit: ""`: ""} {
		got, pod := "", mustRender(t, shop+values).deployments["relay-shop"].Spec.Template.Spec
		if limit := pod.Volumes[1].EmptyDir.SizeLimit; limit != nil {
			got = limit.String()
		}
		if got != want {
			t.Errorf("%q: the limit is %q, want %q", values, got, want)
		}
		env := pod.Containers[0].Env
		last := env[len(env)-1]
		if told := last.Name == "WALRELAY_TMP_LIMIT" && last.Value == want+"B"; told != (want != "") {
			t.Errorf("%q: the last variable is %v", values, last)
		}
	}
}
