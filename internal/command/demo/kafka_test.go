package demo

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// Spring Boot 3.3 has Java's client 3.7, which rejects a feature whose lowest level is 0.
func TestOnlyNewClientsSeeFeaturesThatBeginAtLevelZero(t *testing.T) {
	cluster, err := StartKafka(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()
	beginsAtZero := func(f kmsg.ApiVersionsResponseSupportedFeature) bool { return f.MinVersion == 0 }
	for _, version := range []int16{3, 4, 3} {
		limits := kversion.Stable()
		limits.SetMaxKeyVersion(kmsg.ApiVersions.Int16(), version)
		client, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...), kgo.MaxVersions(limits))
		if err != nil {
			t.Fatal(err)
		}
		got, err := kmsg.NewPtrApiVersionsRequest().RequestWith(t.Context(), client)
		client.Close()
		if err != nil || len(got.ApiKeys) == 0 || slices.ContainsFunc(got.SupportedFeatures, beginsAtZero) != (version > 3) {
			t.Errorf("version %d: %+v, %v", version, got, err)
		}
	}
}
