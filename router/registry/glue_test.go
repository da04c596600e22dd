package registry

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/router/schema"
)

// fakeGlue has one schema, and what moto lacks: versions that are pending or fail, and denied requests.
type fakeGlue struct {
	mu       sync.Mutex
	versions []glueVersion
	verdict  string // the status of the next version, once it was seen as pending
	fault    string // the error type of every response
	level    string
	updates  int // of the level
}

func (f *fakeGlue) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var in struct {
		SchemaDefinition, SchemaVersionID, Compatibility string
		SchemaVersionNumber                              struct{ VersionNumber int }
	}
	fail := func(kind string) { http.Error(w, `{"__type":"com.amazonaws#`+kind+`","Message":"text"}`, 400) }
	signed := strings.Contains(r.Header.Get("Authorization"), "/eu-west-1/glue/aws4_request")
	action := strings.TrimPrefix(r.Header.Get("X-Amz-Target"), "AWSGlue.")
	switch {
	case json.NewDecoder(r.Body).Decode(&in) != nil || !signed:
		fail("InvalidSignatureException")
		return
	case f.fault != "":
		fail(f.fault)
		return
	case action == "UpdateSchema" && in.SchemaVersionNumber.VersionNumber != 1: // the API requires the checkpoint
		fail("InvalidInputException")
		return
	case action == "UpdateSchema":
		f.updates++
	}
	f.level = cmp.Or(in.Compatibility, f.level)
	for i, v := range f.versions {
		if v.Definition == in.SchemaDefinition || v.ID == in.SchemaVersionID ||
			v.Number == in.SchemaVersionNumber.VersionNumber || action == "GetSchema" {
			if v.Latest, v.Level, v.Checkpoint = len(f.versions), f.level, 1; v.Status == gluePending {
				f.versions[i].Status = f.verdict
			}
			_ = json.NewEncoder(w).Encode(v) // the client would report it
			return
		}
	}
	if n := len(f.versions) + 1; action == "CreateSchema" || action == "RegisterSchemaVersion" && n > 1 {
		f.versions = append(f.versions, glueVersion{
			ID: uuidText([16]byte{15: byte(n)}), Number: n, Definition: in.SchemaDefinition, Format: "AVRO", Status: gluePending,
		})
		_ = json.NewEncoder(w).Encode(f.versions[n-1])
		return
	}
	fail("EntityNotFoundException")
}

func (f *fakeGlue) set(verdict, fault string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.verdict, f.fault = verdict, fault
}

func startGlue(t *testing.T) (*fakeGlue, Options) {
	f := &fakeGlue{verdict: glueAvailable}
	server := httptest.NewServer(f)
	t.Cleanup(server.Close)
	return f, Options{URL: server.URL, Glue: &Glue{Keys: func() (aws.Credentials, string, error) {
		return aws.Credentials{AccessKeyID: "test", SecretAccessKey: "test"}, "eu-west-1", nil
	}}}
}

func TestGlueRecordsHaveItsWireFormatAndCanBeDecoded(t *testing.T) {
	_, o := startGlue(t)
	codec := prices(2, "")
	mustRegister(t, o, codec)
	v, err := New(o).Register("t", codec) // finds it
	if err = errors.Join(err, codec.Use(v)); err != nil {
		t.Fatal(err)
	}
	const row = `{"price":"1.50"}`
	data, _, err := new(schema.Encoder).Encode(codec, []byte(row))
	if want := fmt.Sprintf("0300%032x", 1); err != nil || !strings.HasPrefix(fmt.Sprintf("%x", data), want) {
		t.Fatalf("got %x, %v; want the prefix %s", data, err, want)
	}
	r := &kgo.Record{Key: []byte("\x03\x00an unknown version"), Value: data}
	if err := New(o).Decode(t.Context(), r, true, true); err != nil || string(r.Value) != row || r.Key[0] != 3 {
		t.Errorf("decoded %q and %q, %v", r.Key, r.Value, err)
	}
}

func TestGluesLevelIsSetWithItsCheckpointAndOnlyIfItDiffers(t *testing.T) {
	f, o := startGlue(t)
	o.Compatibility = "BACKWARD"
	mustRegister(t, o, prices(2, ""))
	mustRegister(t, o, prices(2, "a:string?"))
	o.Compatibility = "FULL_TRANSITIVE"
	mustRegister(t, o, prices(2, "a:string? b:string?"))
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.level != "FULL_ALL" || f.updates != 1 {
		t.Errorf("the level is %s after %d updates", f.level, f.updates)
	}
}

func TestOnlyGluesVerdictRejectsASchema(t *testing.T) {
	f, o := startGlue(t)
	mustRegister(t, o, prices(2, ""))
	want := func(codec *schema.Codec, kind error, text string) {
		t.Helper()
		_, err := New(o).Register("t", codec)
		for _, err := range []error{err, New(o).Check("t", codec)} {
			if !errors.Is(err, kind) || !strings.Contains(err.Error(), text) {
				t.Errorf("got %v, want %v with %q", err, kind, text)
			}
		}
	}
	want(prices(4, ""), schema.ErrIncompatible, "price was decimal(12,2)")
	f.set(glueFailure, "")
	want(prices(2, "a:string"), schema.ErrIncompatible, "delete the version")
	f.mu.Lock()
	f.versions = f.versions[:1]
	f.mu.Unlock()
	for _, fault := range []string{"AccessDeniedException", "InternalServiceException", "ExpiredTokenException"} {
		f.set(glueAvailable, fault)
		want(prices(2, "a:string"), schema.ErrUnavailable, fault)
	}
	f.set(glueAvailable, "")
	mustRegister(t, o, prices(2, "a:string"))
}
