package tail

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/base/extras"
)

func TestOnlyANameWithoutASchemaIsInPublic(t *testing.T) {
	for _, c := range []struct {
		name, table string
		omitted     bool
	}{
		{"orders", "public.orders", false}, {"ord*", "public.orders", false}, {"orders", "sales.orders", true},
		{"sales.orders", "sales.orders", false}, {"sales.orders", "public.sales.orders", true},
	} {
		s := Selection{Names: []string{c.name}}
		s.Router.Name = "shop"
		r := &kgo.Record{Topic: "all", Headers: []kgo.RecordHeader{{Key: extras.SharingHeader, Value: []byte("shop." + c.table)}}}
		if got := s.omits(r); got != c.omitted {
			t.Errorf("%s omits a record of %s: %v", c.name, c.table, got)
		}
	}
}
