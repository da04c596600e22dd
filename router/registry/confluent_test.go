package registry

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/walrelay/walrelay/router/schema"
)

// answering returns a registry that answers the requests with these methods and paths itself. A body that is empty
// stands for a missing right.
func answering(t *testing.T, answers map[string]string) Options {
	r := fake(t)
	r.Intercept(func(w http.ResponseWriter, req *http.Request) bool {
		body, ok := answers[req.Method+" "+req.URL.RequestURI()]
		if ok && body == "" {
			w.WriteHeader(http.StatusForbidden)
		} else if ok {
			_, _ = io.WriteString(w, body)
		}
		return ok
	})
	return Options{URL: r.URL()}
}

func TestAnAnswerFromAnotherContextIsNotUsed(t *testing.T) {
	const (
		staging   = `{"subject":":.staging:t","version":1,"id":77}`
		encrypted = `{"subject":":.staging:t","version":1,"ruleSet":{"domainRules":[{"type":"ENCRYPT"}]}}`
		lookup    = "POST /subjects/t"
		list      = "GET /subjects/t/versions"
		first     = "GET /subjects/t/versions/1"
	)
	for name, test := range map[string]struct {
		answers map[string]string
		id      int
	}{
		"no own subject":  {map[string]string{lookup: staging, "GET /subjects/t/versions/latest": encrypted}, 1},
		"other versions":  {map[string]string{lookup: staging, list: "[1]", first: `{"subject":"t","id":77}`}, 1},
		"our own context": {map[string]string{lookup: staging, list: "[1]", first: staging}, 77},
	} {
		if v, err := New(answering(t, test.answers)).Register("t", prices(2, "")); err != nil || v.ID != test.id {
			t.Errorf("%s: id %d, %v", name, v.ID, err)
		}
	}
}

func TestDeletedVersionsKeepTheirFieldNumbers(t *testing.T) {
	people := func(fields string) *schema.Codec {
		return schema.NewCodec(schema.Protobuf, schema.Struct("t.Value", schema.Fields(fields)...), false)
	}
	for fields, want := range map[string]string{
		"city:string?": "city = 2", "zip:string?": "zip = 3", "fax:string? city:int32?": "city = 3",
		"fax:string? city:string?": "city = 2",
	} {
		r := fake(t)
		o := Options{URL: r.URL()}
		mustRegister(t, o, people("fax:string? city:string?"))
		admin, err := sr.NewClient(sr.URLs(o.URL))
		if err == nil {
			_, err = admin.DeleteSubject(t.Context(), "t", sr.SoftDelete)
		}
		if err != nil {
			t.Fatal(err)
		}
		v, err := New(o).Register("t", people(fields))
		if err != nil || !strings.Contains(v.Text, want) || !r.SubjectExists("t") {
			t.Errorf("%s: %v; want %s in a live version:\n%s", fields, err, want, v.Text)
		}
	}
}

func TestCheckFailsIfTheModeAllowsNoNewVersion(t *testing.T) {
	const own, global = "GET /mode/t?defaultToGlobal=true", "GET /mode?defaultToGlobal=true"
	for name, test := range map[string]struct {
		answers map[string]string
		want    error
	}{
		"read-only":       {map[string]string{own: `{"mode":"READONLY_OVERRIDE"}`}, errReadOnly},
		"importing":       {map[string]string{own: "", global: `{"mode":"IMPORT"}`}, errReadOnly},
		"an exception":    {map[string]string{own: `{"mode":"READWRITE"}`, global: `{"mode":"READONLY"}`}, nil},
		"may not be read": {map[string]string{own: "", global: ""}, nil},
	} {
		o := answering(t, test.answers)
		mustRegister(t, o, prices(2, ""))
		for _, o.Compatibility = range []string{"", levelNone} {
			known, added := New(o).Check("t", prices(2, "")), New(o).Check("t", prices(2, "note:string?"))
			if known != nil || !errors.Is(added, test.want) {
				t.Errorf("%s: a registered schema: %v; a new one: %v", name, known, added)
			}
		}
	}
}
