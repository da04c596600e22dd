package fold

import (
	"regexp"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/base/extras"
)

// headerStandIn holds a hidden stand-in key. It exists only in memory.
const headerStandIn = "walrelay-stand-in"

// standInText is the random part of a stand-in key, in any format. The header alone proves nothing, because a file may
// give its name to a column.
var standInText = regexp.MustCompile(`[A-Z2-7]{26}`)

// HideStandIn takes a stand-in key from a row's record, because that key identifies no row.
func HideStandIn(r *kgo.Record) {
	if r.Value == nil || string(Header(r, extras.HeaderKeyless)) != "true" || !standInText.Match(r.Key) {
		return
	}
	r.Headers = append(slices.Clip(r.Headers), kgo.RecordHeader{Key: headerStandIn, Value: r.Key})
	r.Key = nil
}

// StandIn returns the key that HideStandIn has taken, or nil.
func StandIn(r *kgo.Record) []byte { return Header(r, headerStandIn) }
