package registry

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/router/schema"
)

// Glue configures AWS Glue Schema Registry.
type Glue struct {
	Region   string // if empty, that of Keys
	Registry string // if empty, the account's default
	Keys     func() (_ aws.Credentials, region string, _ error)
}

const (
	// glueFrame starts an uncompressed record. The UUID of its version follows.
	glueFrame = "\x03\x00"
	// glueDefault is the registry that Glue creates for a schema that names none.
	glueDefault = "default-registry"
	// gluePoll is the pause between two requests for Glue's verdict on a new version.
	gluePoll = 200 * time.Millisecond
	// maxGlueResponse is several times the largest schema, which has 170 kB.
	maxGlueResponse = 4 << 20

	glueAvailable, glueFailure, gluePending = "AVAILABLE", "FAILURE", "PENDING"
)

// glue is the api of AWS Glue, where a subject is called a schema. It signs its few requests with the SDK, whose
// client for all of Glue would add several megabytes to the binary.
type glue struct {
	client          *http.Client
	keys            aws.Credentials
	url, region     string
	registry, level string
}

type object = map[string]any

// glueVersion has the members of all responses that are used.
type glueVersion struct {
	ID         string `json:"SchemaVersionId"`
	Number     int    `json:"VersionNumber"`
	Latest     int    `json:"LatestSchemaVersion"`
	Next       int    `json:"NextSchemaVersion"`
	Definition string `json:"SchemaDefinition"`
	Format     string `json:"DataFormat"`
	Status     string `json:"Status"`
	Level      string `json:"Compatibility"`
	Checkpoint int    `json:"SchemaCheckpoint"`
}

func openGlue(o Options, url string, client *http.Client, _ http.Header) (api, error) {
	keys, region, err := o.Glue.Keys()
	if err != nil {
		return nil, err
	}
	if region = cmp.Or(o.Glue.Region, region); region == "" {
		return nil, errors.New("the AWS region is not known; set format.schema-registry.region")
	}
	return &glue{
		client: client, keys: keys, url: cmp.Or(url, "https://glue."+region+"."+awsDomain(region)), region: region,
		registry: cmp.Or(o.Glue.Registry, glueDefault), level: strings.Replace(o.Compatibility, "_TRANSITIVE", "_ALL", 1),
	}, nil
}

// awsDomain returns the domain of a region's endpoints.
func awsDomain(region string) string {
	switch prefix, _, _ := strings.Cut(region, "-"); prefix {
	case "cn":
		return "amazonaws.com.cn"
	case "eusc":
		return "amazonaws.eu"
	}
	return "amazonaws.com"
}

func (g *glue) id(subject string) object {
	return object{"RegistryName": g.registry, "SchemaName": subject}
}

func (g *glue) ping(ctx context.Context) error {
	_, err := g.request(ctx, "GetRegistry", object{"RegistryId": object{"RegistryName": g.registry}})
	if isNotFound(err) && g.registry == glueDefault {
		return nil
	}
	return err
}

// checkMode has nothing to check, because Glue has no modes.
func (g *glue) checkMode(context.Context, string) error { return nil }

func (g *glue) versions(ctx context.Context, subject string, _ bool, p *progress) ([]schema.Version, error) {
	s, err := g.request(ctx, "GetSchema", object{"SchemaId": g.id(subject)})
	if err != nil && !isNotFound(err) {
		return nil, err
	}
	var numbers []int
	for n := 1; n <= s.Latest; n++ {
		numbers = append(numbers, n)
	}
	return p.read(numbers, func(n int) (schema.Version, error) {
		found, err := g.byNumber(ctx, subject, n)
		if err != nil || found.Status != glueAvailable { // a deleted or rejected version is left out
			return schema.Version{}, unlessMissing(err)
		}
		return found.version(nil)
	})
}

func (g *glue) byNumber(ctx context.Context, subject string, n int) (glueVersion, error) {
	return g.request(ctx, "GetSchemaVersion",
		object{"SchemaId": g.id(subject), "SchemaVersionNumber": object{"VersionNumber": n}})
}

// byID returns a version of a subject. A request by id names no schema, so IAM allows it only on the resource "*".
// Delivery does without that right, by searching the subject.
func (g *glue) byID(ctx context.Context, subject, id string) (glueVersion, error) {
	found, denied := g.request(ctx, "GetSchemaVersion", object{"SchemaVersionId": id})
	if responseOf(denied).StatusCode != http.StatusForbidden {
		return found, denied
	}
	s, err := g.request(ctx, "GetSchema", object{"SchemaId": g.id(subject)})
	// Versions that are pending or have failed may lie above the latest.
	for n := max(s.Latest, s.Next-1); n > 0 && unlessMissing(err) == nil; n-- {
		if found, err = g.byNumber(ctx, subject, n); found.ID == id {
			return found, err
		}
	}
	return found, cmp.Or(unlessMissing(err), denied)
}

func (g *glue) lookup(ctx context.Context, subject string, v schema.Version) (schema.Version, error) {
	found, err := g.request(ctx, "GetSchemaByDefinition", object{"SchemaId": g.id(subject), "SchemaDefinition": v.Text})
	switch {
	case isNotFound(err), isVerdict(err), err == nil && found.Status != glueAvailable:
		return v, nil // registering decides
	case err != nil:
		return v, err
	}
	return g.await(ctx, subject, v, found.ID)
}

func (g *glue) add(ctx context.Context, subject string, v schema.Version) (schema.Version, error) {
	added, err := g.addToSchema(ctx, subject, v)
	if isNotFound(err) {
		in := object{
			"SchemaName": subject, "DataFormat": "AVRO", "SchemaDefinition": v.Text,
			"Compatibility": cmp.Or(g.level, "BACKWARD"),
		}
		if g.registry != glueDefault {
			in["RegistryId"] = object{"RegistryName": g.registry}
		}
		if added, err = g.request(ctx, "CreateSchema", in); responseOf(err).StatusCode == http.StatusConflict {
			added, err = g.addToSchema(ctx, subject, v) // another connector was faster
		}
	}
	switch {
	case isVerdict(err):
		return v, rejected(subject, err.Error())
	case err != nil:
		return v, err
	}
	return g.await(ctx, subject, v, added.ID)
}

func (g *glue) addToSchema(ctx context.Context, subject string, v schema.Version) (glueVersion, error) {
	if err := g.setLevel(ctx, subject); err != nil {
		return glueVersion{}, fmt.Errorf("set compatibility: %w", err)
	}
	return g.request(ctx, "RegisterSchemaVersion", object{"SchemaId": g.id(subject), "SchemaDefinition": v.Text})
}

// setLevel sets the configured compatibility. Glue requires a checkpoint with it: the oldest version that it compares
// with. That stays as it is.
func (g *glue) setLevel(ctx context.Context, subject string) error {
	if g.level == "" {
		return nil
	}
	s, err := g.request(ctx, "GetSchema", object{"SchemaId": g.id(subject)})
	if err != nil || s.Level == g.level {
		return err
	}
	_, err = g.request(ctx, "UpdateSchema", object{
		"SchemaId": g.id(subject), "Compatibility": g.level, "SchemaVersionNumber": object{"VersionNumber": s.Checkpoint},
	})
	return err
}

// await returns v with an id, once Glue has accepted it. Glue checks compatibility after it has stored a version.
func (g *glue) await(ctx context.Context, subject string, v schema.Version, id string) (schema.Version, error) {
	pending, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for {
		found, err := g.byID(ctx, subject, id)
		stored, err := found.version(err)
		switch {
		case err != nil:
			return v, err
		case found.Status == glueAvailable:
			v.ID, v.UUID = stored.ID, stored.UUID
			return v, nil
		case found.Status == glueFailure:
			return v, rejected(subject, fmt.Sprintf("version %d failed Glue's compatibility check; Glue keeps that "+
				"result until you delete the version", found.Number))
		case found.Status != gluePending || connect.Sleep(pending, gluePoll) != nil:
			return v, fmt.Errorf("version %d has the status %s", found.Number, found.Status)
		}
	}
}

// check finds only a version that has failed before, because Glue has no dry run.
func (g *glue) check(ctx context.Context, subject string, v schema.Version) error {
	found, err := g.request(ctx, "GetSchemaByDefinition", object{"SchemaId": g.id(subject), "SchemaDefinition": v.Text})
	switch {
	case isNotFound(err):
		return nil
	case isVerdict(err):
		return rejected(subject, err.Error())
	case err == nil:
		_, err = g.await(ctx, subject, v, found.ID)
	}
	return err
}

func (g *glue) read(ctx context.Context, v schema.Version) (schema.Version, error) {
	found, err := g.request(ctx, "GetSchemaVersion", object{"SchemaVersionId": uuidText(v.UUID)})
	if isNotFound(err) || isVerdict(err) || err == nil && found.Format != "AVRO" {
		return v, schema.ErrUnreadable
	}
	return found.version(err)
}

// version converts the result of a request, unless that has failed.
func (r glueVersion) version(failure error) (schema.Version, error) {
	v := schema.Version{ID: r.Number, Text: r.Definition}
	if r.Format == "AVRO" {
		v.Format = schema.Avro
	}
	id, err := hex.DecodeString(strings.ReplaceAll(r.ID, "-", ""))
	if failure == nil && (err != nil || len(id) != len(v.UUID) || v.ID <= 0) {
		return v, errors.New("the response has no version id or number")
	}
	copy(v.UUID[:], id)
	return v, failure
}

// uuidText returns "" for the zero UUID.
func uuidText(id [16]byte) string {
	if id == [16]byte{} {
		return ""
	}
	return fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:])
}

func (g *glue) request(ctx context.Context, action string, in object) (out glueVersion, _ error) {
	body, err := json.Marshal(in)
	if err != nil {
		return out, err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, g.url+"/", bytes.NewReader(body))
	if err != nil {
		return out, err
	}
	r.Header.Set("Content-Type", "application/x-amz-json-1.1")
	r.Header.Set("X-Amz-Target", "AWSGlue."+action)
	hash := sha256.Sum256(body)
	err = v4.NewSigner().SignHTTP(ctx, g.keys, r, hex.EncodeToString(hash[:]), "glue", g.region, time.Now())
	if err != nil {
		return out, err
	}
	response, err := g.client.Do(r)
	if err != nil {
		return out, err
	}
	defer response.Body.Close()
	if body, err = io.ReadAll(io.LimitReader(response.Body, maxGlueResponse)); err != nil {
		return out, err
	}
	if response.StatusCode != http.StatusOK {
		return out, glueError(action, response, body)
	}
	return out, json.Unmarshal(body, &out)
}

// glueError gives an error the status and code that Confluent's API has for it. Glue answers nearly all with 400.
func glueError(action string, response *http.Response, body []byte) error {
	var e struct {
		Type    string `json:"__type"`
		Message string `json:"message"`
	}
	_ = json.Unmarshal(body, &e) // a proxy's page leaves it empty
	kind, _, _ := strings.Cut(cmp.Or(response.Header.Get("X-Amzn-Errortype"), e.Type), ":")
	kind = kind[strings.LastIndexByte(kind, '#')+1:]
	r := &sr.ResponseError{StatusCode: response.StatusCode}
	switch kind {
	case "EntityNotFoundException":
		r.ErrorCode = sr.ErrSubjectNotFound.Code
	case "InvalidInputException":
		r.ErrorCode = sr.ErrInvalidSchema.Code
	case "AlreadyExistsException":
		r.StatusCode = http.StatusConflict
	case "ThrottlingException", "Throttling", "TooManyRequestsException", "RequestLimitExceeded":
		r.StatusCode = http.StatusTooManyRequests
	case "AccessDeniedException":
		r.StatusCode = http.StatusForbidden
	case "UnrecognizedClientException", "InvalidSignatureException", "ExpiredTokenException":
		r.StatusCode, e.Message = http.StatusUnauthorized, "" // it may quote the request with its session token
	}
	r.Message = strings.TrimSuffix(fmt.Sprintf("%s: %s: %s", action, cmp.Or(kind, response.Status), e.Message), ": ")
	return r
}

func isNotFound(err error) bool { return err != nil && unlessMissing(err) == nil }
