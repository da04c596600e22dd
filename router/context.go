package router

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
)

// maxContextBytes limits a context message, because every record of its transaction repeats it.
const maxContextBytes = 4096

// txnContext is the last message with source.context-prefix. It applies to the later changes of its transaction.
type txnContext struct {
	commit  checkpoint.LSN
	seq     uint64
	headers []constantHeader
}

// of returns the entries that apply to c.
func (x *txnContext) of(c *replication.Change) []constantHeader {
	if x.headers == nil || c.Txn == nil || c.Txn.CommitLSN != x.commit || c.Seq < x.seq {
		return nil
	}
	return x.headers
}

// appendEntry appends the JSON of the entry context.NAME for c, or null.
func (x *txnContext) appendEntry(dst []byte, c *replication.Change, name string) []byte {
	for _, h := range x.of(c) {
		if h.name == name {
			dst, _ = format.AppendString(dst, h.value) // parseContext accepts only UTF-8
			return dst
		}
	}
	return append(dst, "null"...)
}

// Observe must be called for every change of a transaction, in order, before it is routed. That includes the changes
// that are not routed because they were delivered before a restart: a later change may need their context.
func (r *Router) Observe(c *replication.Change) {
	if r.isContext(c) && c.Txn != nil {
		// Route reports an error. The earlier context ends all the same, because it may name another user.
		headers, _ := parseContext(c)
		r.txnContext = txnContext{commit: c.Txn.CommitLSN, seq: c.Seq, headers: headers}
	}
}

func (r *Router) isContext(c *replication.Change) bool {
	return c.Op == replication.OpMessage && r.o.ContextPrefix != "" && c.Message.Prefix == r.o.ContextPrefix
}

// contextMessage counts a context message, or rejects it.
func (r *Router) contextMessage(c *replication.Change, b *Batch) error {
	if _, err := parseContext(c); err != nil {
		return &RouteError{Reason: ReasonMalformed, Detail: err.Error()}
	}
	b.tally(r.o.MessageTopic, outcomeExcluded)
	return nil
}

// parseContext returns the headers of a context message, sorted by name.
func parseContext(c *replication.Change) (headers []constantHeader, _ error) {
	var members map[string]any
	switch content := c.Message.Content; {
	case c.Txn == nil:
		return nil, errors.New("the context is not transactional; call pg_logical_emit_message with true")
	case len(content) > maxContextBytes:
		return nil, fmt.Errorf("the context has more than %d bytes; shorten it", maxContextBytes)
	case !utf8.Valid(content) || json.Unmarshal(content, &members) != nil || members == nil:
		return nil, errors.New(`the context is not a JSON object in UTF-8; write for example {"user":"u-1"}`)
	}
	for _, name := range slices.Sorted(maps.Keys(members)) {
		text, ok := members[name].(string)
		if !ok {
			return nil, fmt.Errorf("member %q of the context is not a string; cast it to text, or leave it out", name)
		}
		headers = append(headers, constantHeader{extras.HeaderContext + name, append([]byte{}, text...)})
	}
	return headers, nil
}

// putContext appends the context of c, except for the names in own. It returns the number of new headers.
func (r *Router) putContext(c *replication.Change, b *Batch, own []header) (n int) {
	for _, h := range r.txnContext.of(c) {
		if !slices.ContainsFunc(own, func(o header) bool { return o.name == h.name }) {
			b.headers, n = append(b.headers, header{name: h.name, value: b.put(h.value)}), n+1
		}
	}
	return n
}
