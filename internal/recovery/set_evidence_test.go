package recovery

import (
	"errors"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/verify"
)

func TestAMoveIsVerifiedOrWarnedAboutOnlyWithEvidence(t *testing.T) {
	report := func(r verify.TableReport) *verify.Report { return &verify.Report{Tables: []verify.TableReport{r}} }
	equal := report(verify.TableReport{})
	for name, tt := range map[string]struct {
		evidence
		verified bool
		warning  string
	}{
		"equal":          {evidence{report: equal}, true, ""},
		"old duplicates": {evidence{report: report(verify.TableReport{Doubled: 1})}, true, ""},
		"missing":        {evidence{report: report(verify.TableReport{Missing: 1})}, false, "these tables differ"},
		"not deleted":    {evidence{report: report(verify.TableReport{Extra: 1})}, false, "these tables differ"},
		"expired":        {evidence{report: report(verify.TableReport{Missing: 1, MayLackRecords: true})}, false, ""},
		"refused":        {evidence{report: report(verify.TableReport{Refused: "no"})}, false, ""},
		"empty outbox":   {evidence{report: report(verify.TableReport{Kind: verify.KindOutbox})}, false, ""},
		"in the slot":    {evidence{report: report(verify.TableReport{Missing: 1}), written: true}, false, ""},
		"too large":      {evidence{err: errors.New("slow")}, false, ""},
		"unpublished":    {evidence{report: equal, unpublished: []string{"s.t"}}, true, "these tables are not published"},
		"backwards":      {evidence{report: equal, was: checkpoint.Position{LSN: 2}, to: 1}, true, "positions go backwards"},
	} {
		text := tt.String()
		warned := strings.Contains(text, "warning: "+tt.warning)
		if strings.Contains(text, "verified: 1 of 1") != tt.verified || warned != (tt.warning != "") {
			t.Errorf("%s:\n%s", name, text)
		}
	}
}
