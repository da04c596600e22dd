package registry

import (
	"errors"
	"io"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/walrelay/walrelay/router/schema"
)

func TestARuleThatDemandsEncryptionIsRefused(t *testing.T) {
	const (
		pii     = `{"domainRules":[{"name":"pii","type":"ENCRYPT","tags":["PII"]}]}`
		price   = `{"tags":{"**.price":["PII"]}}`
		latest  = "/subjects/t/versions/latest"
		payload = `{"encodingRules":[{"name":"all","type":"ENCRYPT_PAYLOAD"}]}`
	)
	for name, c := range map[string]struct {
		answers map[string]string
		refused bool
	}{
		"a default":     {map[string]string{"/config": `{"defaultRuleSet":` + pii + `,"defaultMetadata":` + price + `}`}, true},
		"in two places": {map[string]string{"/config/t": `{"overrideRuleSet":` + pii + `}`, latest: `{"metadata":` + price + `}`}, true},
		"inline tags":   {map[string]string{latest: `{"ruleSet":` + pii + `,"schema":"\"confluent:tags\":[\"PII\"]"}`}, true},
		"the payload":   {map[string]string{latest: `{"ruleSet":` + payload + `}`}, true},
		"another field": {map[string]string{latest: `{"ruleSet":` + pii + `,"metadata":{"tags":{"**.ssn":["PII"]}}}`}, false},
		"another rule":  {map[string]string{latest: `{"ruleSet":{"domainRules":[{"type":"CEL"}]}}`}, false},
		"disabled":      {map[string]string{latest: `{"ruleSet":{"domainRules":[{"type":"ENCRYPT","disabled":true}]}}`}, false},
	} {
		r := fake(t)
		var lifted atomic.Bool
		r.Intercept(func(w http.ResponseWriter, req *http.Request) bool {
			body, ok := c.answers[req.URL.Path]
			if ok = ok && !lifted.Load(); ok {
				_, _ = io.WriteString(w, body)
			}
			return ok
		})
		client := New(Options{URL: r.URL()})
		checked := client.Check("t", prices(2, ""))
		_, err := client.Register("t", prices(2, ""))
		for _, err := range []error{checked, err} {
			makesDeadLetter := errors.Is(err, schema.ErrIncompatible)
			if errors.Is(err, ErrEncryption) != c.refused || (err != nil) != c.refused || makesDeadLetter {
				t.Errorf("%s: %v", name, err)
			}
		}
		lifted.Store(true)
		if _, err := client.Register("t", prices(2, "")); err != nil {
			t.Errorf("%s, without the rule: %v", name, err)
		}
	}
}

func TestANewVersionShowsTheRuleOfSettingsThatCannotBeRead(t *testing.T) {
	r := fake(t)
	r.Intercept(func(w http.ResponseWriter, req *http.Request) bool {
		switch req.URL.Path {
		case "/config", "/config/t":
			w.WriteHeader(http.StatusForbidden)
		case "/schemas/ids/1":
			_, _ = io.WriteString(w, `{"ruleSet":{"domainRules":[{"type":"ENCRYPT"}]}}`)
		default:
			return false
		}
		return true
	})
	if _, err := New(Options{URL: r.URL()}).Register("t", prices(2, "")); !errors.Is(err, ErrEncryption) {
		t.Errorf("got %v", err)
	}
}
