package kafka

import (
	"math/rand/v2"
	"time"
)

// txnPause learns how long to wait between two transactions.
//
// EndTxn returns before the markers are written (KIP-890). Until they are, the broker holds back the next
// transaction's records, in steps of add.partitions.to.txn.retry.backoff.ms. A step of 20 ms is several times what
// the markers take, so it is faster to begin later. How much later depends on the cluster.
type txnPause struct {
	extra time.Duration // added to minPause
	usual time.Duration // about the shortest recent flush; 0 before the first
}

const (
	minPause = time.Millisecond
	// maxExtra is half a step. It bounds the harm if flushes are slow for another reason.
	maxExtra = 10 * time.Millisecond
	// heldBack is the delay of a flush that suggests a step of the broker.
	heldBack = 18 * time.Millisecond
	// The pause settles where one in pauseUp/pauseDown transactions is held back.
	pauseUp, pauseDown = time.Millisecond, 10 * time.Microsecond
	// smallBatch is the size in bytes up to which a flush takes about one round trip. Larger batches mean a backlog,
	// where throughput counts.
	smallBatch = 256 << 10
)

// before returns the time that must pass between the last transaction and one with this many bytes.
func (p *txnPause) before(bytes int) time.Duration {
	if bytes > smallBatch {
		return minPause
	}
	return minPause + p.extra
}

// observe learns from a transaction that began gap after the last one, and whose records took flush.
func (p *txnPause) observe(bytes int, gap, flush time.Duration) {
	if bytes > smallBatch {
		return
	}
	if p.usual == 0 || flush < p.usual {
		p.usual = flush
	}
	if flush-p.usual >= heldBack && gap < minPause+maxExtra+heldBack {
		p.extra = min(p.extra+pauseUp, maxExtra)
	} else {
		p.extra = max(p.extra-pauseDown, 0)
	}
	p.usual += pauseDown // follows a network that has become slower
}

// retryBackoff is the client's delay after failed requests. Its default begins at 250 ms, and also applies to a
// produce request that is answered with CONCURRENT_TRANSACTIONS.
func retryBackoff(failures int) time.Duration {
	if failures <= 1 {
		return 10 * time.Millisecond
	}
	d := min(250*time.Millisecond<<min(failures-2, 6), 5*time.Second)
	return d - rand.N(d/5) // so that many connectors do not retry together
}
