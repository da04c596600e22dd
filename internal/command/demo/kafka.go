package demo

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// StartKafka starts the embedded Kafka with one broker. The caller must close it.
func StartKafka(ctx context.Context, options ...kfake.Opt) (*kfake.Cluster, error) {
	cluster, err := kfake.NewCluster(append(options, kfake.NumBrokers(1))...)
	if err != nil {
		return nil, fmt.Errorf("start the embedded Kafka: %w", err)
	}
	if err := hideZeroFeatures(ctx, cluster); err != nil {
		cluster.Close()
		return nil, fmt.Errorf("read the versions of the embedded Kafka: %w", err)
	}
	return cluster, nil
}

// hideZeroFeatures leaves the features that begin at level 0 out of version 3 of ApiVersions, as Kafka does. Java's
// client before 3.9 fails at such a level.
func hideZeroFeatures(ctx context.Context, cluster *kfake.Cluster) error {
	const oldVersion = 3
	client, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...))
	if err != nil {
		return err
	}
	defer client.Close()
	versions, err := kmsg.NewPtrApiVersionsRequest().RequestWith(ctx, client)
	if err != nil {
		return err
	}
	beginsAtZero := func(f kmsg.ApiVersionsResponseSupportedFeature) bool { return f.MinVersion == 0 }
	versions.Version, versions.SupportedFeatures = oldVersion, slices.DeleteFunc(versions.SupportedFeatures, beginsAtZero)
	cluster.ControlKey(kmsg.ApiVersions.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		return versions, nil, request.GetVersion() == oldVersion
	})
	return nil
}
