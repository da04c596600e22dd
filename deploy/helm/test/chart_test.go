package test

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	monitoringv1 "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	"helm.sh/helm/v4/pkg/chart/v2/lint"
	"helm.sh/helm/v4/pkg/chart/v2/lint/support"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	"helm.sh/helm/v4/pkg/engine"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/yaml"

	"github.com/walrelay/walrelay/internal/config"
)

const chartDir = ".."

// shop is the smallest connector, with everything that the chart has no default for.
const shop = `
connectors:
  shop:
    config:
      source: {dsn: "postgres://walrelay:${PGPASSWORD}@shop-rw:5432/shop"}
      kafka: {brokers: ["kafka:9092"]}
    env:
      - {name: PGPASSWORD, valueFrom: {secretKeyRef: {name: shop-walrelay, key: password}}}
`

// objects holds the objects rendered from one set of values, by name.
type objects struct {
	configs     map[string]*corev1.ConfigMap
	deployments map[string]*appsv1.Deployment
	budgets     map[string]*policyv1.PodDisruptionBudget
	services    map[string]*corev1.Service
	monitors    map[string]*monitoringv1.ServiceMonitor
	jobs        map[string]*batchv1.CronJob
	notes       string
}

func render(values string) (*objects, error) {
	chart, err := loader.Load(chartDir)
	if err != nil {
		return nil, fmt.Errorf("load the chart: %w", err)
	}
	var given map[string]any
	if err := yaml.Unmarshal([]byte(values), &given); err != nil {
		return nil, fmt.Errorf("read the values: %w", err)
	}
	all, err := util.ToRenderValues(chart, given, common.ReleaseOptions{Name: "relay", Namespace: "data"}, nil)
	if err != nil {
		return nil, err
	}
	files, err := engine.Render(chart, all)
	if err != nil {
		return nil, err
	}
	o := &objects{
		map[string]*corev1.ConfigMap{}, map[string]*appsv1.Deployment{}, map[string]*policyv1.PodDisruptionBudget{},
		map[string]*corev1.Service{}, map[string]*monitoringv1.ServiceMonitor{}, map[string]*batchv1.CronJob{}, "",
	}
	for file, text := range files {
		if path.Base(file) == "NOTES.txt" {
			o.notes = text
			continue
		}
		for _, document := range strings.Split("\n"+text, "\n---\n") {
			if strings.TrimSpace(document) == "" {
				continue
			}
			if err := o.add([]byte(document)); err != nil {
				return nil, fmt.Errorf("%w in\n%s", err, document)
			}
		}
	}
	return o, nil
}

// add decodes an object by the type of its kind, which has to know every key.
func (o *objects) add(document []byte) error {
	var kind metav1.TypeMeta
	if err := yaml.Unmarshal(document, &kind); err != nil {
		return err
	}
	switch kind.APIVersion + " " + kind.Kind {
	case "v1 ConfigMap":
		return decode(document, o.configs)
	case "apps/v1 Deployment":
		return decode(document, o.deployments)
	case "policy/v1 PodDisruptionBudget":
		return decode(document, o.budgets)
	case "batch/v1 CronJob":
		return decode(document, o.jobs)
	case "v1 Service":
		return decode(document, o.services)
	case "monitoring.coreos.com/v1 ServiceMonitor":
		return decode(document, o.monitors)
	}
	return fmt.Errorf("unexpected kind %+v", kind)
}

func decode[T any, P interface {
	*T
	GetName() string
}](document []byte, into map[string]P) error {
	object := P(new(T))
	if err := yaml.UnmarshalStrict(document, object); err != nil {
		return err
	}
	if into[object.GetName()] != nil {
		return fmt.Errorf("two objects are called %s", object.GetName())
	}
	into[object.GetName()] = object
	return nil
}

func mustRender(t *testing.T, values string) *objects {
	t.Helper()
	o, err := render(values)
	if err != nil {
		t.Fatal(err)
	}
	return o
}

// mustConfig decodes the configuration of a connector as walrelay does.
func (o *objects) mustConfig(t *testing.T, name string, files map[string]string) config.Config {
	t.Helper()
	env := func(name string) (string, bool) { return "value of " + name, true }
	readFile := func(file string) ([]byte, error) {
		if text, there := files[file]; there {
			return []byte(text), nil
		}
		return nil, os.ErrNotExist
	}
	c, err := config.Parse([]byte(o.configs[name].Data["walrelay.yaml"]), env, readFile)
	if err != nil {
		t.Fatalf("%s: %v\n%s", name, err, o.configs[name].Data["walrelay.yaml"])
	}
	return c
}

func TestLint(t *testing.T) {
	var values map[string]any
	if err := yaml.Unmarshal([]byte(shop), &values); err != nil {
		t.Fatal(err)
	}
	for _, message := range lint.RunAll(chartDir, values, "data").Messages {
		if message.Severity > support.InfoSev {
			t.Error(message)
		}
	}
}

func TestOneConnector(t *testing.T) {
	o := mustRender(t, shop)
	c := o.mustConfig(t, "relay-shop", nil)
	if c.Name != "shop" || !slices.Equal(c.Kafka.Brokers, []string{"kafka:9092"}) {
		t.Errorf("the configuration is of %s, with the brokers %v", c.Name, c.Kafka.Brokers)
	}
	deployment := o.deployments["relay-shop"]
	if *deployment.Spec.Replicas != 2 {
		t.Errorf("%d replicas, want one that streams and one that stands by", *deployment.Spec.Replicas)
	}
	pod := deployment.Spec.Template.Spec
	if grace := time.Duration(*pod.TerminationGracePeriodSeconds) * time.Second; grace <= time.Duration(c.StopTimeout) {
		t.Errorf("the pod is killed after %s, and a batch may take %s", grace, time.Duration(c.StopTimeout))
	}
	container := pod.Containers[0]
	port := container.Ports[0]
	if c.Admin.Listen != fmt.Sprintf(":%d", port.ContainerPort) || o.services["relay-shop"].Spec.Ports[0].TargetPort.StrVal != port.Name {
		t.Errorf("walrelay listens on %s, the container's port is %v", c.Admin.Listen, port)
	}
	for want, probe := range map[string]*corev1.Probe{"/healthz": container.LivenessProbe, "/readyz": container.ReadinessProbe} {
		if probe.HTTPGet.Path != want || probe.HTTPGet.Port.StrVal != port.Name {
			t.Errorf("a probe asks %v, want %s", probe.HTTPGet, want)
		}
	}
	if mount := container.VolumeMounts[0]; container.Args[2] != path.Join(mount.MountPath, "walrelay.yaml") {
		t.Errorf("walrelay reads %s, the configuration is in %s", container.Args[2], mount.MountPath)
	}
	if !strings.Contains(o.notes, "deploy/relay-shop -- /walrelay status") {
		t.Errorf("the notes do not say how to look at the connector:\n%s", o.notes)
	}
}

// The pods pass the strictest of Kubernetes' pod security standards.
func TestPodsAreRestricted(t *testing.T) {
	pod := mustRender(t, shop).deployments["relay-shop"].Spec.Template.Spec
	if !*pod.SecurityContext.RunAsNonRoot || *pod.SecurityContext.RunAsUser == 0 || pod.SecurityContext.SeccompProfile.Type != corev1.SeccompProfileTypeRuntimeDefault {
		t.Errorf("the pod's security context is %v", pod.SecurityContext)
	}
	own := pod.Containers[0].SecurityContext
	if *own.AllowPrivilegeEscalation || !*own.ReadOnlyRootFilesystem || !slices.Equal(own.Capabilities.Drop, []corev1.Capability{"ALL"}) {
		t.Errorf("the container's security context is %v", own)
	}
	for _, volume := range pod.Volumes {
		if volume.HostPath != nil {
			t.Errorf("volume %s is of the host", volume.Name)
		}
	}
}

// Each pod selector matches only its own connector's pods.
func TestSeveralConnectors(t *testing.T) {
	o := mustRender(t, `
defaults:
  config:
    kafka: {brokers: ["kafka:9092"], compression: zstd}
    topics: {create: true, partitions: 12}
  envFrom: [{secretRef: {name: databases}}]
connectors:
  shop: {config: {source: {dsn: "postgres://${SHOP}@shop:5432/shop"}}}
  crm:
    config:
      source: {dsn: "postgres://${CRM}@crm:5432/crm"}
      topics: {create: false}
      batch: {max-bytes: 16777216}
    replicas: 1
serviceMonitor: {enabled: true, labels: {release: prometheus}}
`)
	if names := slices.Sorted(maps.Keys(o.deployments)); !slices.Equal(names, []string{"relay-crm", "relay-shop"}) {
		t.Fatalf("deployments are %v", names)
	}
	shop, crm := o.mustConfig(t, "relay-shop", nil), o.mustConfig(t, "relay-crm", nil)
	if !shop.Topics.Create || crm.Topics.Create || crm.Topics.Partitions != 12 || crm.Kafka.Compression != "zstd" || crm.Batch.MaxBytes != 16<<20 {
		t.Errorf("crm does not have its own values over the defaults: %+v", crm)
	}
	if *o.deployments["relay-crm"].Spec.Replicas != 1 || *o.deployments["relay-shop"].Spec.Replicas != 2 {
		t.Error("replicas of crm are not its own")
	}
	for name, deployment := range o.deployments {
		pods := labels.Set(deployment.Spec.Template.Labels)
		for other := range o.deployments {
			selectors := map[string]labels.Selector{
				"deployment": labels.SelectorFromSet(o.deployments[other].Spec.Selector.MatchLabels),
				"budget":     labels.SelectorFromSet(o.budgets[other].Spec.Selector.MatchLabels),
				"service":    labels.SelectorFromSet(o.services[other].Spec.Selector),
			}
			for kind, selector := range selectors {
				if selector.Matches(pods) != (name == other) {
					t.Errorf("whether the %s %s selects pods of %s: %t", kind, other, name, selector.Matches(pods))
				}
			}
		}
		monitor := o.monitors[name]
		if !labels.SelectorFromSet(monitor.Spec.Selector.MatchLabels).Matches(labels.Set(o.services[name].Labels)) ||
			monitor.Spec.Endpoints[0].Port != o.services[name].Spec.Ports[0].Name || monitor.Labels["release"] != "prometheus" {
			t.Errorf("the ServiceMonitor of %s does not find its service", name)
		}
	}
}

func TestStrimzi(t *testing.T) {
	const values = `
connectors:
  shop:
    config: {source: {dsn: "postgres://db/shop"}}
    strimzi: {cluster: events, user: shop-relay, authentication: %s}
`
	files := map[string]string{"/etc/strimzi/password": "secret"}
	for authentication, keys := range map[string][]string{"tls": {"user.crt", "user.key"}, "scram-sha-512": {"password"}} {
		o := mustRender(t, fmt.Sprintf(values, authentication))
		c := o.mustConfig(t, "relay-shop", files)
		if !slices.Equal(c.Kafka.Brokers, []string{"events-kafka-bootstrap:9093"}) || c.Kafka.TLS.CA != "/etc/strimzi/ca.crt" {
			t.Errorf("%s: %v, with the CA %q", authentication, c.Kafka.Brokers, c.Kafka.TLS.CA)
		}
		withCertificate := c.Kafka.TLS.Cert == "/etc/strimzi/user.crt" && c.Kafka.TLS.Key == "/etc/strimzi/user.key"
		withPassword := c.Kafka.SASL.Username == "shop-relay" && c.Kafka.SASL.Password.Reveal() == "secret"
		if withCertificate != (authentication == "tls") || withPassword == withCertificate {
			t.Errorf("%s: certificate %t, password %t", authentication, withCertificate, withPassword)
		}
		pod := o.deployments["relay-shop"].Spec.Template.Spec
		at := slices.IndexFunc(pod.Volumes, func(v corev1.Volume) bool { return v.Name == "strimzi" })
		sources := pod.Volumes[at].Projected.Sources
		if sources[0].Secret.Name != "events-cluster-ca-cert" || sources[1].Secret.Name != "shop-relay" {
			t.Errorf("%s: secrets are %s and %s", authentication, sources[0].Secret.Name, sources[1].Secret.Name)
		}
		var got []string
		for _, item := range sources[1].Secret.Items {
			got = append(got, item.Key)
		}
		if !slices.Equal(got, keys) {
			t.Errorf("%s: keys of the user's secret are %v, want %v", authentication, got, keys)
		}
	}
}

func TestAdminToken(t *testing.T) {
	o := mustRender(t, shop+"    adminToken: {name: shop-admin}\nserviceMonitor: {enabled: true}\n")
	if token := o.mustConfig(t, "relay-shop", nil).Admin.Token.Reveal(); token != "value of WALRELAY_ADMIN_TOKEN" {
		t.Errorf("admin.token is %q", token)
	}
	env := o.deployments["relay-shop"].Spec.Template.Spec.Containers[0].Env
	if len(env) != 3 || env[0].Name != "WALRELAY_ADMIN_TOKEN" || env[0].ValueFrom.SecretKeyRef.Name != "shop-admin" || env[1].Name != "PGPASSWORD" {
		t.Errorf("variables are %v", env)
	}
	sent := o.monitors["relay-shop"].Spec.Endpoints[0].Authorization
	if sent == nil || sent.Credentials.Name != "shop-admin" || sent.Credentials.Key != "token" {
		t.Errorf("Prometheus sends %v", sent)
	}
}

func TestMistakesAreNamed(t *testing.T) {
	for values, want := range map[string]string{
		"{}":                               "connectors is empty",
		"connectors: {shop: {confg: {}}}":  "confg",
		"connectors: {Shop: {config: {}}}": "Shop",
	} {
		if _, err := render(values); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want an error with %q", values, errors.Unwrap(err), want)
		}
	}
}
