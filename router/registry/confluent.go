package registry

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/walrelay/walrelay/router/schema"
)

var schemaTypes = map[schema.Format]sr.SchemaType{
	schema.Avro: sr.TypeAvro, schema.Protobuf: sr.TypeProtobuf, schema.JSONSchema: sr.TypeJSON,
}

// confluent is the api of Confluent's registry, and of those that imitate it.
type confluent struct {
	*sr.Client
	level string // Options.Compatibility
}

func openConfluent(o Options, address string, client *http.Client, login http.Header) (api, error) {
	cl, err := sr.NewClient(sr.URLs(address), sr.UserAgent("walrelay"), sr.HTTPClient(client),
		sr.PreReq(func(r *http.Request) error {
			maps.Copy(r.Header, login)
			return nil
		}))
	return confluent{cl, o.Compatibility}, err
}

func (cl confluent) ping(ctx context.Context) error {
	_, err := cl.Subjects(ctx)
	return err
}

func (cl confluent) lookup(ctx context.Context, subject string, v schema.Version) (schema.Version, error) {
	found, err := cl.LookupSchema(ctx, subject, schemaOf(v))
	if responseOf(err).StatusCode == http.StatusUnprocessableEntity {
		err = nil // this schema or a stored one is invalid, which is no outage; registering decides
	}
	if err != nil {
		return v, unlessMissing(err)
	}
	own, err := cl.isOwn(ctx, subject, found.Subject, found.Version)
	if own {
		v.ID = found.ID
	}
	return v, err
}

// isOwn reports whether an answer about a subject, which names answered, is a version of that subject. If the default
// context has no match, Confluent's registry answers from any other, and each context counts its ids from 1.
//
// The URL, a proxy or an alias may select a context, so the name alone does not tell. A subject's list of versions
// never comes from another context.
func (cl confluent) isOwn(ctx context.Context, subject, answered string, version int) (bool, error) {
	if namesContext := strings.HasPrefix(answered, ":."); !namesContext {
		return true, nil
	}
	numbers, err := cl.SubjectVersions(ctx, subject)
	if !slices.Contains(numbers, version) {
		return false, unlessMissing(err)
	}
	own, err := cl.SchemaByVersion(ctx, subject, version)
	return own.Subject == answered, unlessMissing(err)
}

func (cl confluent) read(ctx context.Context, v schema.Version) (schema.Version, error) {
	s, err := cl.SchemaByID(ctx, v.ID)
	if err != nil && unlessMissing(err) == nil {
		err = schema.ErrUnreadable
	}
	return versionOf(v.ID, s), err
}

func (cl confluent) versions(
	ctx context.Context, subject string, withDeleted bool, p *progress,
) ([]schema.Version, error) {
	live, err := cl.SubjectVersions(ctx, subject)
	numbers := live
	if withDeleted && unlessMissing(err) == nil {
		ctx = sr.WithParams(ctx, sr.ShowDeleted)
		numbers, err = cl.SubjectVersions(ctx, subject)
	}
	if err != nil {
		return nil, unlessMissing(err)
	}
	slices.Sort(numbers)
	return p.read(numbers, func(n int) (schema.Version, error) {
		s, err := cl.SchemaByVersion(ctx, subject, n)
		v := versionOf(s.ID, s.Schema)
		if v.Deleted = !slices.Contains(live, n); v.Deleted {
			err = unlessMissing(err) // it was deleted for good meanwhile
		}
		return v, err
	})
}

// isVerdict reports whether err is a registry's final no to a schema. Other codes with status 422, such as read-only
// mode, are not the schema's fault. Redpanda's code for an invalid schema is the status itself.
func isVerdict(err error) bool {
	r := responseOf(err)
	return r.StatusCode == http.StatusConflict || slices.Contains(
		[]int{sr.ErrInvalidSchema.Code, sr.ErrSchemaTooLarge.Code, http.StatusUnprocessableEntity}, r.ErrorCode)
}

func (cl confluent) add(ctx context.Context, subject string, v schema.Version) (_ schema.Version, err error) {
	if cl.level != "" {
		var set sr.SetCompatibility
		if err := set.Level.UnmarshalText([]byte(cl.level)); err != nil {
			return v, err
		}
		if err := cl.SetCompatibility(ctx, set, subject)[0].Err; err != nil {
			return v, fmt.Errorf("set compatibility: %w", err)
		}
	}
	v.ID, err = cl.RegisterSchema(ctx, subject, schemaOf(v), -1, -1)
	switch {
	case isVerdict(err):
		return v, rejected(subject, err.Error())
	case err == nil && v.ID <= 0:
		return v, errors.New("the response has no schema id")
	}
	return v, err
}

// checkMode is needed because a test of compatibility ignores the mode. It passes if the registry does not show its
// mode: some have none, and reading it is a right that delivery does not need.
func (cl confluent) checkMode(ctx context.Context, subject string) error {
	// Not every registry knows defaultToGlobal. Package sr does not know every mode.
	for _, path := range []string{"/mode/" + url.PathEscape(subject), "/mode"} {
		var answer struct{ Mode string }
		err := cl.Do(sr.WithParams(ctx, sr.DefaultToGlobal), http.MethodGet, path, nil, &answer)
		switch hasStatus := responseOf(err).StatusCode != 0; {
		case hasStatus && !isThrottled(err):
			continue
		case err != nil, answer.Mode == "", answer.Mode == "READWRITE":
			return err
		}
		return fmt.Errorf("%w: subject %s needs a new version, which its mode %s does not allow; "+
			"set the mode READWRITE, or register the schema first", errReadOnly, subject, answer.Mode)
	}
	return nil
}

func (cl confluent) check(ctx context.Context, subject string, v schema.Version) error {
	const asWhenRegistering = -2 // a transitive level looks at all versions
	result, err := cl.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), subject, asWhenRegistering, schemaOf(v))
	if lacksRoute(err) { // Karapace tests only against a named version
		const latest = -1
		result, err = cl.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), subject, latest, schemaOf(v))
	}
	switch {
	case isVerdict(err):
		return rejected(subject, err.Error())
	case err != nil:
		return unlessMissing(err)
	case !result.Is:
		return rejected(subject, strings.Join(append([]string{"not compatible"}, result.Messages...), ": "))
	}
	return cl.checkLevel(ctx, subject)
}

func lacksRoute(err error) bool {
	status := responseOf(unlessMissing(err)).StatusCode
	return status == http.StatusNotFound || status == http.StatusMethodNotAllowed
}

// checkLevel fails if the registry has judged a new version under a level that does not imply the one that Register
// would set first. There is no request for a verdict under another level.
func (cl confluent) checkLevel(ctx context.Context, subject string) error {
	if cl.level == "" {
		return nil
	}
	if numbers, err := cl.SubjectVersions(ctx, subject); len(numbers) == 0 {
		return unlessMissing(err)
	}
	result := cl.Compatibility(sr.WithParams(ctx, sr.DefaultToGlobal), subject)[0]
	if result.Err != nil || result.Level == 0 {
		return unlessMissing(result.Err)
	}
	have, haveAll := strings.CutSuffix(result.Level.String(), "_TRANSITIVE")
	want, wantAll := strings.CutSuffix(cl.level, "_TRANSITIVE")
	if (have == want || have == "FULL") && (haveAll || !wantAll) {
		return nil
	}
	return rejected(subject, fmt.Sprintf("it may do so, because the new version was tested under the subject's level "+
		"%s, and a start sets %s first. Set that level in the registry, and check again",
		result.Level, cl.level))
}

// unlessMissing returns nil if the registry reports a missing subject or schema. A proxy's 404 has no such code.
func unlessMissing(err error) error {
	if responseOf(err).ErrorCode/100 == http.StatusNotFound {
		return nil
	}
	return err
}

func schemaOf(v schema.Version) sr.Schema {
	return sr.Schema{Schema: v.Text, Type: schemaTypes[v.Format]}
}

func versionOf(id int, s sr.Schema) schema.Version {
	v := schema.Version{ID: id, Text: s.Schema}
	for format, t := range schemaTypes {
		if t == s.Type {
			v.Format = format
		}
	}
	return v
}
