package main

import (
	"net"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestAClientCannotBypassTheDistance(t *testing.T) {
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1))
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()
	err = (&broker{addr: cluster.ListenAddrs()[0]}).withDistance(distance, func(addr string) error {
		return (&broker{addr: addr}).withClient(func(client *kgo.Client) error {
			began := time.Now()
			brokers, err := kadm.NewClient(client).ListBrokers(t.Context())
			if err != nil {
				return err
			}
			got := net.JoinHostPort(brokers[0].Host, strconv.Itoa(int(brokers[0].Port)))
			if took := time.Since(began); got != addr || took < distance {
				t.Errorf("broker %s after %s, want %s after at least %s", got, took, addr, distance)
			}
			return nil
		})
	})
	if err != nil {
		t.Fatal(err)
	}
}
