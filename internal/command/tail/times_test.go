package tail

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestOnlyACommitTimeIsShownAsOne(t *testing.T) {
	const change, read = "0000000001A2B3C8-0000000003", "0000000001A2B3C8-snapshot"
	committed, sent := time.UnixMilli(1119).Format(timeLayout), SentPrefix+time.UnixMilli(9000).Format(timeLayout)
	for _, tt := range []struct{ position, value, want string }{
		{change, `{"op":"c","ts_ms":1119,"source":{"connector":"walrelay"}}`, committed},
		{change, `{"schema":{},"payload":{"ts_ms":5,"source":{"connector":"postgresql","ts_ms":1119}}}`, committed},
		{change, `{"id":1,"__source_ts_ms":1119}`, committed},
		{change, `{"id":1,"ts_ms":1119,"source":"web"}`, sent},
		{change, `{"op":"m","ts_ms":null,"source":{"connector":"walrelay"}}`, sent},
		{read, `{"op":"r","ts_ms":1119,"source":{"connector":"walrelay"}}`, sent},
	} {
		line := Text(&kgo.Record{
			Value: []byte(tt.value), Timestamp: time.UnixMilli(9000),
			Headers: []kgo.RecordHeader{{Key: "position", Value: []byte(tt.position)}},
		}, false)
		if !strings.HasPrefix(line, tt.want+" "+tt.position+" ") {
			t.Errorf("%s is shown as %s, want %s", tt.value, line, tt.want)
		}
	}
}
