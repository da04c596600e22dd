package router

import (
	"regexp"
	"testing"

	"github.com/walrelay/walrelay/internal/base/naming"
)

func TestATableHasAReadableTopicOfItsOwn(t *testing.T) {
	topic := mustTableTopics("{prefix}.{schema}.{table}")
	for _, tt := range []struct{ schema, table, want string }{
		{"public", "orders", "shop.public.orders"},
		{"public", "Order_Items.v-2", "shop.public.Order_Items.v-2"},
		{"public", "цены", "shop.public.tseny-c651953d"},
		{"public", "счет", "shop.public.schet-4868fbbb"},
		{"public", "Щука", "shop.public.Shchuka-b948f0cc"},
		{"public", "Order Items", "shop.public.Order_Items-dbc868c6"},
		{"public", "größe", "shop.public.grosse-d353a267"},
		{"größe", "größe", "shop.grosse-d353a267.grosse-d353a267"},
		{"public", "価格", "shop.public._4fa1_683c-855e4ca0"},
		{"public", "άρθρα", "shop.public.arthra-6a1d35eb"},
		{"public", "a\xffb", "shop.public.a_ffb-01ce0241"},
	} {
		if got := topic(tt.schema, tt.table); got != tt.want {
			t.Errorf("%s.%s has the topic %s, want %s", tt.schema, tt.table, got, tt.want)
		}
	}
}

func FuzzTopicWord(f *testing.F) {
	f.Add("цены", "счет")
	f.Add("a b", "a_b")
	f.Add("\xff", "�")
	suffix := regexp.MustCompile(`-[0-9a-f]{8}$`)
	f.Fuzz(func(t *testing.T, a, b string) {
		x, y := naming.TopicSegment(a), naming.TopicSegment(b)
		if a != b && x == y && !(suffix.MatchString(a) || suffix.MatchString(b)) {
			t.Errorf("%q and %q both become %q", a, b, x)
		}
		if x != "" && x != "." && x != ".." && len(x) <= maxTopicName && ValidTopicName(x) != nil && !internalTopic(x) {
			t.Errorf("%q becomes %q, which Kafka does not take", a, x)
		}
	})
}
