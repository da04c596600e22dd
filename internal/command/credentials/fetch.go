package credentials

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os/exec"
	"regexp"
	"strings"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"
	"github.com/aws/aws-sdk-go-v2/aws"
	awsconfig "github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/smithy-go/logging"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"
	"golang.org/x/oauth2/google"

	"github.com/walrelay/walrelay/internal/config"
)

// The functions in this file create a new client for each token. The libraries then read their own files again, and
// cache decides when to renew.

// runCommand returns the line that a command prints. Errors omit its arguments and output, which may be secret.
func runCommand(ctx context.Context, key string, argv config.Command, env ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env = append(cmd.Environ(), env...)
	cmd.WaitDelay = time.Second // a child of the command may keep the pipe open
	out, err := cmd.Output()
	secret := strings.TrimRight(string(out), "\r\n")
	switch {
	case ctx.Err() != nil:
		err = errors.New("timed out")
	case err != nil && !errors.Is(err, exec.ErrWaitDelay):
	case secret == "" || strings.Contains(secret, "\n"):
		err = errors.New("it must print exactly one line")
	default:
		return secret, nil
	}
	return "", fmt.Errorf("%s: run %s: %w; run it as walrelay's user to see its output", key, argv[0], err)
}

func clientCredentialsToken(ctx context.Context, path string, s config.SASL) (token, error) {
	client := clientcredentials.Config{
		TokenURL: s.TokenURL, ClientID: s.ClientID, ClientSecret: s.ClientSecret.Reveal(),
		Scopes: strings.Fields(s.Scope),
	}
	if s.Audience != "" {
		client.EndpointParams = url.Values{"audience": {s.Audience}}
	}
	t, err := client.Token(ctx)
	if isOutage(err) {
		return token{}, outageError{fetchError("an OAuth token", err, "check the server of token-url in "+path)}
	}
	if err != nil {
		return token{}, fetchError("an OAuth token", err,
			"check token-url, client-id, client-secret and scope in "+path)
	}
	if t.Expiry.IsZero() {
		t.Expiry = jwtExpiry(t.AccessToken)
	}
	return token{bearer: t.AccessToken, expires: t.Expiry}, nil
}

// outageError is a failure of a token server that says nothing about the credentials.
type outageError struct{ error }

func isOutage(err error) bool {
	if e, ok := errors.AsType[*oauth2.RetrieveError](err); ok {
		status := e.Response.StatusCode
		return status == http.StatusRequestTimeout || status == http.StatusTooManyRequests ||
			status >= http.StatusInternalServerError
	}
	if e, ok := errors.AsType[*net.DNSError](err); ok {
		return !e.IsNotFound
	}
	e, ok := errors.AsType[*net.OpError](err)
	return ok && e.Op == "dial" || errors.Is(err, context.DeadlineExceeded)
}

// awsSessionName replaces the library's changing names. It is part of the principal, and Kafka rejects a
// reauthentication that changes the principal.
const awsSessionName = "walrelay"

// awsKeys uses the keys of s, or else the default credential chain. It then assumes the role of s, if any.
func awsKeys(ctx context.Context, host string, s config.SASL) (token, error) {
	var static aws.CredentialsProvider
	if s.AccessKey != "" {
		static = credentials.NewStaticCredentialsProvider(s.AccessKey, s.SecretKey.Reveal(), s.SessionToken.Reveal())
	}
	c, err := awsconfig.LoadDefaultConfig(ctx, awsconfig.WithCredentialsProvider(static),
		awsconfig.WithDefaultRegion(awsRegion(host)), awsconfig.WithLogger(logging.Nop{}),
		awsconfig.WithAssumeRoleCredentialOptions(func(o *stscreds.AssumeRoleOptions) {
			o.RoleSessionName = cmp.Or(o.RoleSessionName, awsSessionName)
		}),
		awsconfig.WithWebIdentityRoleCredentialOptions(func(o *stscreds.WebIdentityRoleOptions) {
			o.RoleSessionName = cmp.Or(o.RoleSessionName, awsSessionName)
		}),
		// The library would report an expiry that is too early by its window.
		awsconfig.WithCredentialsCacheOptions(func(o *aws.CredentialsCacheOptions) { o.ExpiryWindow = 0 }))
	if err != nil {
		return token{}, fetchError("AWS credentials", err, "check the AWS_ variables and ~/.aws/config")
	}
	advice := "attach an IAM role to the pod, task or instance, or set AWS_PROFILE"
	if s.RoleARN != "" {
		advice = "check that walrelay has an AWS identity that may assume kafka.sasl.role-arn"
		c.Credentials = stscreds.NewAssumeRoleProvider(sts.NewFromConfig(c), s.RoleARN,
			func(o *stscreds.AssumeRoleOptions) {
				o.RoleSessionName = awsSessionName
				if s.ExternalID != "" {
					o.ExternalID = &s.ExternalID
				}
			})
	}
	keys, err := c.Credentials.Retrieve(ctx)
	if err != nil {
		return token{}, fetchError("AWS credentials", err, advice)
	}
	return token{keys: keys, region: c.Region, expires: keys.Expires}, nil
}

// awsRegion returns the region in the host name of an RDS or MSK endpoint, or "".
func awsRegion(host string) string {
	if m := regexp.MustCompile(`\.([a-z]+(?:-[a-z]+)+-\d+)\.(?:rds\.)?amazonaws\.`).FindStringSubmatch(host); m != nil {
		return m[1]
	}
	return ""
}

func azureToken(ctx context.Context, scope string) (token, error) {
	const advice = "assign a managed or workload identity, or set AZURE_TENANT_ID, AZURE_CLIENT_ID and " +
		"AZURE_CLIENT_SECRET"
	identity, err := azidentity.NewDefaultAzureCredential(nil)
	if err != nil {
		return token{}, fetchError("an Azure token", err, advice)
	}
	t, err := identity.GetToken(ctx, policy.TokenRequestOptions{Scopes: []string{scope}})
	if err != nil {
		return token{}, fetchError("an Azure token", err, advice)
	}
	return token{bearer: t.Token, expires: t.ExpiresOn}, nil
}

const googleScope = "https://www.googleapis.com/auth/"

func googleToken(ctx context.Context, scopes ...string) (token, error) {
	// Some of the library's requests ignore ctx. They are left to their own timeouts, so that they do not delay a stop.
	ctx = context.WithValue(ctx, oauth2.HTTPClient, &http.Client{Timeout: fetchTimeout})
	var t *oauth2.Token
	done := make(chan error, 1)
	go func() {
		source, err := google.DefaultTokenSource(ctx, scopes...)
		if err == nil {
			t, err = source.Token()
		}
		done <- err
	}()
	var err error
	select {
	case err = <-done:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		return token{}, fetchError("a Google token", err,
			"attach a service account, or set GOOGLE_APPLICATION_CREDENTIALS")
	}
	return token{bearer: t.AccessToken, expires: t.Expiry}, nil
}

// googleKafkaToken returns the form that Google's Managed Service for Apache Kafka expects: a JWT with the access
// token in place of the signature.
func googleKafkaToken(ctx context.Context, principal string) (token, error) {
	t, err := googleToken(ctx, googleScope+"cloud-platform")
	if err != nil {
		return token{}, err
	}
	claims, err := json.Marshal(map[string]any{
		"iss": "Google", "sub": principal, "scope": "kafka", "iat": time.Now().Unix(), "exp": t.expires.Unix(),
	})
	encode := base64.RawURLEncoding.EncodeToString
	t.bearer = encode([]byte(`{"typ":"JWT","alg":"GOOG_OAUTH2_TOKEN"}`)) + "." + encode(claims) + "." +
		encode([]byte(t.bearer))
	return t, err
}

// jwtExpiry returns the exp claim of a JWT without verifying it, or zero for any other token.
func jwtExpiry(bearer string) time.Time {
	_, rest, _ := strings.Cut(bearer, ".")
	payload, _, _ := strings.Cut(rest, ".")
	var claims struct{ Exp float64 }
	data, err := base64.RawURLEncoding.DecodeString(payload)
	if err != nil || json.Unmarshal(data, &claims) != nil || claims.Exp <= 0 {
		return time.Time{}
	}
	return time.Unix(int64(claims.Exp), 0)
}

// fetchError describes a library's error without the response that it quotes, which may contain secrets (DESIGN,
// invariant 9). It does not wrap err: a network error here is not one of PostgreSQL or Kafka.
func fetchError(what string, err error, advice string) error {
	text, body, _ := strings.Cut(err.Error(), "{")
	text += regexp.MustCompile(`AADSTS\d+`).FindString(body) // Azure's error code
	if e, ok := errors.AsType[*oauth2.RetrieveError](err); ok {
		text = "the server responded with " + e.Response.Status + " " + e.ErrorCode
	} else if _, ok := errors.AsType[*processcreds.ProviderError](err); ok {
		text = "the profile's credential_process failed"
	}
	text = regexp.MustCompile(`(\s|-{4,})+`).ReplaceAllString(text, " ")
	return fmt.Errorf("get %s: %s; %s", what, strings.Trim(text, " ,:`"), advice)
}
