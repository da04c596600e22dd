package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/dev/hosting"
)

// translateOnly runs the first step of a switch, which takes no offset.
func (h *handover) translateOnly(code int, text string) string {
	h.Helper()
	return h.migrate(code, text, "--offsets=")
}

func TestASwitchKeepsTheCodecAndThePartitionsOfNewTopics(t *testing.T) {
	t.Parallel()
	h := newHandover(t, harness.Kafka(t), map[string]string{"topic.creation.default.partitions": "-1"})
	h.createSlot()
	h.translateOnly(0, "wrote")
	h.pg.Exec("INSERT INTO t SELECT generate_series(1, 50)")
	h.catchUp()
	ours, theirs := h.name+".public.t", h.name+".default"
	for _, r := range h.kafka.WaitCommitted(t, ours, 50) {
		if codec := r.Attrs.CompressionType(); codec != 0 {
			t.Fatalf("a record has the codec %d", codec)
		}
	}
	admin := kadm.NewClient(h.kafka.Client(t))
	created, err := admin.CreateTopic(t.Context(), -1, -1, nil, theirs)
	h.must(err)
	topics, err := admin.ListTopics(t.Context(), ours)
	if got := len(topics[ours].Partitions); err != nil || got != int(created.NumPartitions) {
		t.Errorf("got %d partitions, want the broker's %d; error %v", got, created.NumPartitions, err)
	}
}

//test:extended
func TestARowThatDebeziumCompressedIsAProblemUntilItsTopicHasRoom(t *testing.T) {
	t.Parallel()
	h := newHandover(t, harness.Kafka(t), map[string]string{
		"producer.override.compression.type": "gzip", "producer.override.max.request.size": "3000000",
	})
	h.pg.Exec("ALTER TABLE t ADD body text; CREATE TABLE later (id int PRIMARY KEY, body text)")
	h.kafka.CreateTopic(t, h.name+".public.t", 1, "cleanup.policy", "compact")
	h.createSlot()
	fix := regexp.MustCompile(`kafka-configs.sh .*`).FindString(h.translateOnly(3, "max.request.size"))
	h.must(hosting.RunKafkaScript(t.Context(), kadm.NewClient(h.kafka.Client(t)), fix))
	h.translateOnly(0, "wrote")
	h.pg.Exec("INSERT INTO later VALUES (1, repeat('x', 1500000)); INSERT INTO t (id, body) TABLE later")
	h.catchUp()
	h.kafka.WaitCommitted(t, h.name+".public.t", 1)
	h.kafka.WaitCommitted(t, h.name+".public.later", 1)
}

// The broker's certificate is not for "localhost", and the broker asks for one from the client.
func TestASwitchConnectsWithThePEMTextOfTheWorker(t *testing.T) {
	t.Parallel()
	lender := httptest.NewTLSServer(nil)
	lender.Close()
	pair := lender.TLS.Certificates[0]
	broker, err := kfake.NewCluster(kfake.NumBrokers(1),
		kfake.TLS(&tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAnyClientCert}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(broker.Close)
	h := newHandover(t, harness.Kafka(t), nil)
	key, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	h.must(err)
	property := func(kind string, der []byte) string {
		return strings.ReplaceAll(string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})), "\n", " \\\n")
	}
	h.write("worker.properties", h.read("worker.properties")+fmt.Sprintf(`
bootstrap.servers=%s
producer.security.protocol=SSL
producer.ssl.endpoint.identification.algorithm=
producer.ssl.truststore.type=PEM
producer.ssl.truststore.certificates=%s
producer.ssl.keystore.type=PEM
producer.ssl.keystore.certificate.chain=%[2]s
producer.ssl.keystore.key=%s`, strings.Replace(broker.ListenAddrs()[0], "127.0.0.1", "localhost", 1),
		property("CERTIFICATE", pair.Certificate[0]), property("PRIVATE KEY", key)))
	h.createSlot()
	if out := h.translateOnly(0, "kafka-key.pem"); strings.Contains(out+h.read("shop.yaml"), "PRIVATE KEY") {
		t.Error("the key is in the output or the configuration")
	}
	h.pg.Exec("INSERT INTO t VALUES (1)")
	h.catchUp()
	h.expect(h.start("verify"), 0, "equal: 1 rows")
}
