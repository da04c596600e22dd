package registry

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/router/schema"
)

const (
	// requestTimeout is short, because the stream and a stop wait for a request.
	requestTimeout = 10 * time.Second
	// rejectionTTL is how long a rejected schema is not offered again, so that not every row makes a request.
	rejectionTTL = 10 * time.Second
	// reuseTime is how long a transport serves further calls. A start asks for the schemas of all tables in quick
	// succession, and later calls must see rotated certificates.
	reuseTime = 2 * time.Second

	levelNone = "NONE"
)

// ErrNeverReached is the schema.ErrUnavailable of a Client that has had no answer yet, or that is throttled. It affects
// every table.
var ErrNeverReached = fmt.Errorf("%w", schema.ErrUnavailable)

// errReadOnly is the schema.ErrUnavailable of a subject whose mode allows no new version.
var errReadOnly = fmt.Errorf("%w", schema.ErrUnavailable)

// Options configures a Client.
type Options struct {
	URL           string // several are separated by commas
	Compatibility string // if not empty, it is set on a subject before a version is added
	// Credentials, if not nil, is called before each series of requests.
	Credentials func() (login http.Header, _ *tls.Config, _ error)
	Logger      zerolog.Logger
	// Glue, if not nil, selects AWS Glue instead of Confluent's API. URL may then be empty.
	Glue *Glue
}

// api is one kind of registry. A version that it does not have has the ID 0. A verdict on a schema wraps
// schema.ErrIncompatible, and a response with an error status is an *sr.ResponseError.
type api interface {
	ping(context.Context) error
	// versions returns those of a subject, oldest first. withDeleted includes those that are soft-deleted.
	versions(ctx context.Context, subject string, withDeleted bool, p *progress) ([]schema.Version, error)
	// lookup returns v with the id that it has in the subject.
	lookup(ctx context.Context, subject string, v schema.Version) (schema.Version, error)
	add(ctx context.Context, subject string, v schema.Version) (schema.Version, error)
	// checkMode returns errReadOnly if the subject takes no new version at all.
	checkMode(ctx context.Context, subject string) error
	// check is a dry run of add.
	check(ctx context.Context, subject string, v schema.Version) error
	// read returns the version that has the id of v, or schema.ErrUnreadable.
	read(ctx context.Context, v schema.Version) (schema.Version, error)
}

// Client implements router.Registry. It remembers schemas for the life of the process, so an outage delays only new
// ones. It is safe for concurrent use.
type Client struct {
	o        Options
	answers  sync.Map     // subject and schema → answer
	reached  atomic.Bool  // the registry has answered a request, if only to deny access to a subject
	first    atomic.Int32 // the index of the URL that answered last
	decoders sync.Map     // result of idOf → *schema.Decoder, or an error that wraps schema.ErrUnreadable

	spare atomic.Pointer[connections] // those of the last call, if it had its answers

	patience    time.Duration // with a throttled request
	unfinished  sync.Map      // subject → *progress
	logThrottle connect.Sometimes
}

// connections is a transport, which closes its idle connections by itself.
type connections struct {
	*http.Transport
	since time.Time
}

type answer struct {
	version   schema.Version
	rejection error
	at        time.Time
}

// New returns a Client. It does not connect.
func New(o Options) *Client { return &Client{o: o, patience: defaultPatience} }

// Register returns the version for a codec, and adds it to the subject if it is new.
func (c *Client) Register(subject string, codec *schema.Codec) (schema.Version, error) {
	key := [2]string{subject, codec.Schema().Text}
	known, _ := c.answers.Load(key)
	if a, ok := known.(answer); ok && (a.rejection == nil || time.Since(a.at) < rejectionTTL) {
		return a.version, a.rejection
	}
	var v schema.Version
	err := c.call("register under subject "+subject, func(cl api) (err error) {
		ctx := context.Background() // a stop must not fail the current change
		if v, err = c.findWritable(ctx, cl, subject, codec); err != nil || v.ID != 0 {
			return err
		}
		if v, err = cl.add(ctx, subject, v); err != nil {
			return err
		}
		c.o.Logger.Info().Str("subject", subject).Int("id", v.ID).Msg("schema registered")
		return checkEncryption(ctx, cl, subject, v)
	})
	if !errors.Is(err, schema.ErrUnavailable) {
		c.unfinished.Delete(subject)
		c.answers.Store(key, answer{v, err, time.Now()})
	}
	return v, err
}

// find returns the version for a codec. Its ID is 0 if the subject lacks it. This needs only the right to read.
// It rejects a new version that readers of an earlier one would misread, which registries do not check.
func (c *Client) find(ctx context.Context, cl api, subject string, codec *schema.Codec) (schema.Version, error) {
	history := sync.OnceValues(func() ([]schema.Version, error) {
		hasFieldNumbers := codec.Schema().Format == schema.Protobuf
		return cl.versions(ctx, subject, hasFieldNumbers, c.progressOf(subject))
	})
	v, err := codec.Choose(history)
	if err != nil || v.ID != 0 {
		return v, err
	}
	if v, err = cl.lookup(ctx, subject, v); err != nil || v.ID != 0 {
		return v, err
	}
	earlier, err := history()
	switch change := v.Misreading(earlier); {
	case err != nil || change == "":
	case c.o.Compatibility == levelNone:
		c.o.Logger.Warn().Str("subject", subject).Str("change", change).
			Msg("consumers with an earlier schema will misread a field; compatibility NONE allows it")
	default:
		err = rejected(subject, change+", which consumers with the other schema would misread without an error. "+
			"This is walrelay's own check, and only compatibility: NONE in its configuration turns it off")
	}
	return v, err
}

// findWritable is find for a version that is to be used for records.
func (c *Client) findWritable(ctx context.Context, cl api, subject string, codec *schema.Codec) (schema.Version, error) {
	v, err := c.find(ctx, cl, subject, codec)
	if err == nil || errors.Is(err, schema.ErrIncompatible) { // a rejection may become a dead letter
		err = cmp.Or(checkEncryption(ctx, cl, subject, v), err)
	}
	return v, err
}

// Check reports whether Register would succeed.
func (c *Client) Check(subject string, codec *schema.Codec) error {
	err := c.call("check subject "+subject, func(cl api) error {
		ctx := context.Background()
		v, err := c.findWritable(ctx, cl, subject, codec)
		if err != nil || v.ID != 0 {
			return err
		}
		if err := cl.checkMode(ctx, subject); err != nil || c.o.Compatibility == levelNone {
			return err
		}
		return cl.check(ctx, subject, v)
	})
	if !errors.Is(err, schema.ErrUnavailable) {
		c.unfinished.Delete(subject)
	}
	return err
}

// CheckReading reports whether a schema may be read by its id, which in Glue is a right of its own.
func (c *Client) CheckReading(ctx context.Context) error {
	if c.o.Glue == nil {
		return nil
	}
	return c.call("read a schema by its id", func(cl api) error {
		_, err := cl.read(ctx, schema.Version{UUID: [16]byte{6: 0x40, 8: 0x80}}) // a valid id that no schema has
		if errors.Is(err, schema.ErrUnreadable) {
			return nil
		}
		return err
	})
}

// Ping checks that the registry answers and accepts the credentials.
func (c *Client) Ping(ctx context.Context) error {
	what := "list subjects"
	if c.o.Glue != nil {
		what = "read the registry"
	}
	return c.call(what, func(cl api) error { return cl.ping(ctx) })
}

// call makes requests, and repeats them at the next URL if a node fails.
// Every error that is not a verdict on a schema counts as an outage.
func (c *Client) call(what string, requests func(api) error) error {
	urls := strings.Split(c.o.URL, ",")
	var err error
	for first, i := int(c.first.Load()), 0; i < len(urls); i++ {
		at := (first + i) % len(urls)
		if err = c.callURL(strings.Trim(urls[at], " /"), i == len(urls)-1, requests); !isNodeFault(err) {
			c.first.Store(int32(at))
			break
		}
	}
	if isAnswer(err) {
		c.reached.Store(true)
		return err
	}
	cause, next := err.Error(), "check the registry and format.schema-registry"
	next = cmp.Or(connect.WrongNameRemedy(err, "format.schema-registry.tls"), next)
	status := responseOf(err).StatusCode
	if status != 0 {
		cause = fmt.Sprintf("status %d: %s", status, strings.TrimSpace(cause))
	}
	if status == http.StatusUnauthorized || status == http.StatusForbidden {
		next = "check format.schema-registry.username and password or the token, and the user's rights on the subject"
		if c.o.Glue != nil {
			next = "check the AWS identity, and its permissions for the registry and its schemas; " +
				`to decode records, allow glue:GetSchemaVersion on the resource "*"`
		}
	}
	kind := schema.ErrUnavailable
	if status != http.StatusForbidden && !c.reached.Load() {
		kind = ErrNeverReached
	}
	if isThrottled(err) {
		kind, next = ErrNeverReached, "the registry throttles this client; wait, or raise its rate limit"
	}
	// The cause is not wrapped: callers would mistake it for a lost connection to PostgreSQL or Kafka.
	return fmt.Errorf("%w at %s: %s: %.400s; %s", kind, cmp.Or(c.o.URL, "AWS Glue"), what, cause, next)
}

// isAnswer reports whether the requests that ended with err have had their answers.
func isAnswer(err error) bool {
	return err == nil || errors.Is(err, schema.ErrIncompatible) || errors.Is(err, schema.ErrUnreadable) ||
		errors.Is(err, ErrEncryption) || errors.Is(err, errReadOnly)
}

// isNodeFault reports whether another node of the registry may do better.
func isNodeFault(err error) bool {
	if isAnswer(err) {
		return false
	}
	status := responseOf(err).StatusCode
	return status == 0 || status == http.StatusRequestTimeout || status == http.StatusTooManyRequests ||
		status >= http.StatusInternalServerError
}

// callURL waits for a node that throttles only if it is the last to be tried.
func (c *Client) callURL(url string, last bool, requests func(api) error) error {
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, IdleConnTimeout: reuseTime}
	open := openConfluent
	if c.o.Glue != nil {
		open = openGlue
	}
	var login http.Header
	var err error
	if c.o.Credentials != nil {
		if login, transport.TLSClientConfig, err = c.o.Credentials(); err != nil {
			return err
		}
	}
	conns := c.spare.Swap(nil)
	if conns == nil || time.Since(conns.since) > reuseTime {
		conns = &connections{transport, time.Now()}
	}
	client := &http.Client{Transport: conns, Timeout: requestTimeout}
	if last {
		client.Transport = patientTransport{conns.Transport, c}
	}
	cl, err := open(c.o, url, client, login)
	if err != nil {
		return err
	}
	if err = requests(cl); isAnswer(err) {
		c.spare.Store(conns)
	}
	return err
}

func rejected(subject, why string) error {
	return fmt.Errorf("%w for subject %s: %.600s", schema.ErrIncompatible, subject, why)
}

// responseOf returns the registry's response in err, or an empty one.
func responseOf(err error) *sr.ResponseError {
	r := &sr.ResponseError{}
	errors.As(err, &r)
	return r
}

// Wait repeats try while the registry is unavailable, and passes some of the errors to notify. It is for commands
// that, unlike the connector, do not restart by themselves.
func Wait(ctx context.Context, notify func(error), try func() error) error {
	var outage connect.Outage
	backoff := connect.SessionBackoff()
	for {
		err := try()
		if !errors.Is(err, schema.ErrUnavailable) {
			return err
		}
		if outage.Fail(time.Now(), err.Error()) {
			notify(err)
		}
		if err := backoff.Wait(ctx); err != nil {
			return err
		}
	}
}

// ReadOnly is a router.Registry for a command that must change nothing. It only finds the versions that exist.
type ReadOnly struct{ *Client }

// Register returns the version for a codec, or an error if the subject lacks it.
func (r ReadOnly) Register(subject string, codec *schema.Codec) (v schema.Version, err error) {
	err = r.call("look up subject "+subject, func(cl api) (err error) {
		v, err = r.find(context.Background(), cl, subject, codec)
		return err
	})
	if err == nil && v.ID == 0 {
		err = fmt.Errorf("subject %s does not have the schema: %w", subject, schema.ErrUnavailable)
	}
	return v, err
}
