package ownership

import (
	"fmt"
	"hash/crc32"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/outbox"
)

const (
	defaultTopics = "outbox.event.*"
	messagesWith  = "messages with prefix "
)

// route says where the events of an outbox entry go. Other releases read its JSON form.
type route struct {
	Outbox  string `json:"outbox"` // a table, a pattern, or messagesWith and a prefix
	Topics  string `json:"topics"` // with * for each value of the row
	Where   uint32 `json:"where,omitempty"`
	Cluster string `json:"kafka"`
}

// outboxOf returns route.Outbox for an entry.
func outboxOf(entry *outbox.Options) string {
	if entry.Table == "" {
		return messagesWith + entry.Prefix
	}
	return entry.Schema + "." + entry.Table
}

func routesOf(o router.Options, cluster string) (routes []route) {
	for _, entry := range o.Outbox {
		r := route{Outbox: outboxOf(&entry), Topics: entry.TopicGlob(o.Prefix, "*", "*"), Cluster: cluster}
		if len(entry.Where) > 0 {
			r.Where = hash(entry.Where) // every role can read a route
		}
		routes = append(routes, r)
	}
	return routes
}

// doubles reports whether two routes of one outbox bring the same events to the same topics.
func (r route) doubles(other route) bool {
	divided := r.Where != 0 && other.Where != 0 && r.Where != other.Where
	if divided || r.Cluster != other.Cluster {
		return false
	}
	return r.Topics == other.Topics || r.includes(other.Topics) || other.includes(r.Topics)
}

// includes reports whether a fixed topic is among those of r. A template without fixed text says nothing about that.
func (r route) includes(topic string) bool {
	return r.Topics != "*" && !glob.IsPattern(topic) && glob.Match(r.Topics, topic)
}

// lock returns the keys of the advisory lock with which a running connector announces r.
func (r route) lock(polls bool) [2]uint32 { return [2]uint32{hash(r.Outbox), hash(r, polls)} }

// hash fits PostgreSQL's integer.
func hash(values ...any) uint32 { return crc32.ChecksumIEEE(fmt.Append(nil, values...)) >> 1 }

// routeOf returns the route of the entry that applies to an outbox.
func routeOf(routes []route, entry string) (route, bool) {
	entries := map[string]route{}
	for _, r := range routes {
		entries[r.Outbox] = r
	}
	return glob.Lookup(entries, entry)
}
