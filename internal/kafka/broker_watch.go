package kafka

import (
	"context"
	"maps"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/base/connect"
)

const (
	// watchInterval is how long a delivery may take before the brokers are listed, and the pause between two lists.
	watchInterval = time.Second
	// listStagger is how long a broker may take to list the brokers, before the next one is asked too.
	listStagger = 250 * time.Millisecond
	// listAttempts gets past a lost broker that is also a seed.
	listAttempts = 3
)

// brokerWatch gives all clients of a topic cache the same brokers and addresses. Left alone, each client would wait
// for a timeout of its own at a lost broker, one after the other.
//
// A client that reads a list without that broker closes its connections to it, and sends their requests elsewhere.
// It is a hook of the clients, and safe for concurrent use.
type brokerWatch struct {
	admin   *kgo.Client
	clients sync.Map // its keys are the other open clients
}

// OnNewClient implements kgo.HookNewClient.
func (w *brokerWatch) OnNewClient(cl *kgo.Client) { w.clients.Store(cl, nil) }

// OnClientClosed implements kgo.HookClientClosed.
func (w *brokerWatch) OnClientClosed(cl *kgo.Client) { w.clients.Delete(cl) }

// start follows the brokers until stop is called. Work that ends within watchInterval causes no request.
func (w *brokerWatch) start(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	timer := time.AfterFunc(watchInterval, func() {
		defer close(done)
		w.follow(ctx)
	})
	return func() {
		if cancel(); !timer.Stop() {
			<-done
		}
	}
}

// follow has each client read the list again, until it has the one that the admin client sees.
func (w *brokerWatch) follow(ctx context.Context) {
	seen := map[*kgo.Client]addresses{}
	for {
		if current := reloadBrokers(ctx, w.admin); current != nil {
			for key := range w.clients.Range {
				if cl := key.(*kgo.Client); !maps.Equal(seen[cl], current) {
					seen[cl] = reloadBrokers(ctx, cl)
				}
			}
		}
		if connect.Sleep(ctx, watchInterval) != nil {
			return
		}
	}
}

// addresses holds host:port by broker id.
type addresses map[int32]string

// reloadBrokers updates the client's list of brokers, and returns it. It returns nil if no broker answers; the work
// that waits for them reports that.
func reloadBrokers(ctx context.Context, cl *kgo.Client) addresses {
	answers := make(chan addresses, listAttempts)
	for sent := 0; ctx.Err() == nil; sent++ {
		if sent < listAttempts { // the client takes its brokers in turn
			go func() { answers <- requestBrokers(cl) }()
		}
		select {
		case list := <-answers:
			return list
		case <-time.After(listStagger):
		case <-ctx.Done():
		}
	}
	return nil
}

// requestBrokers ends with the client's timeouts, or when it is closed. To cancel the request would close its
// connection, on which an EndTxn may be waiting.
func requestBrokers(cl *kgo.Client) addresses {
	resp, err := metadataRequest().RequestWith(cl.Context(), cl)
	if err != nil {
		return nil
	}
	list := addresses{}
	for _, b := range resp.Brokers {
		list[b.NodeID] = net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
	}
	return list
}
