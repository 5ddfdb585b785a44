package awsconfig

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/credential"
)

// credentials gets access keys from an AWS SDK provider, and classifies its errors.
type credentials struct {
	provider aws.CredentialsProvider
	source   *credential.Source[aws.Credentials] // if set, it is used instead of provider; nil if the application supplied provider, which then has its own cache

	mu       sync.Mutex
	worked   bool      // guarded by mu: the provider has returned keys at least once
	replaced time.Time // guarded by mu: when the cache of provider was last emptied
}

const noCredentials = "there are no credentials for S3: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE"

// get returns the current access keys. Its errors wrap [driver.ErrRefused], because no request is sent
// without keys.
func (c *credentials) get(ctx context.Context) (aws.Credentials, error) {
	c.mu.Lock()
	provider, worked := c.provider, c.worked
	c.mu.Unlock()
	if provider == nil {
		return aws.Credentials{}, denied(noCredentials)
	}
	retrieve := provider.Retrieve
	if c.source != nil {
		retrieve = c.source.Get
	}
	keys, err := retrieve(ctx)
	switch {
	case err == nil:
	case ctx.Err() != nil: // the fetch continues in the background, so a later request can use its keys
		return keys, fmt.Errorf("%w: timed out waiting for credentials: %w", driver.ErrRefused, ctx.Err())
	case !worked && isLastResort(provider) && !overloaded(err):
		return keys, denied(noCredentials)
	case worked, overloaded(err), errors.As(err, new(*net.OpError)), errors.As(err, new(*url.Error)):
		// Report a temporary failure, not a permission error, so that a holder keeps retrying until its
		// lease expires.
		return keys, fmt.Errorf("%w: cannot get credentials: %s", driver.ErrRefused, withoutSecrets(err))
	default:
		return keys, denied("cannot get credentials: " + withoutSecrets(err) + "; check the profile, or log in again")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.worked = true
	return trimmed(keys), nil
}

// trimmed removes the line ending that an environment file may leave after a key. No AWS key ends in
// one.
func trimmed(keys aws.Credentials) aws.Credentials {
	for _, s := range []*string{&keys.AccessKeyID, &keys.SecretAccessKey, &keys.SessionToken} {
		*s = strings.TrimRight(*s, "\r\n")
	}
	return keys
}

// doubt is called when the server has denied a permission to the access keys in the argument denied.
// Their session may have been revoked, so doubt may fetch the keys again. It reports whether different
// keys are now available.
func (c *credentials) doubt(ctx context.Context, denied aws.Credentials) bool {
	return c.source != nil && c.source.Doubt(ctx, denied)
}

// replace fetches new access keys after the server has rejected the given ones. It reports whether the
// request should be retried. That is the case if the new keys differ, or are still being fetched.
func (c *credentials) replace(ctx context.Context, refused aws.Credentials) bool {
	if c.source != nil {
		other, late := c.source.Replace(ctx, refused)
		return other || late != nil
	}
	c.mu.Lock()
	// Invalidate the cached keys at most once a second, because many concurrent requests get the same
	// rejection.
	if cache, ok := c.provider.(*aws.CredentialsCache); ok && time.Since(c.replaced) >= time.Second {
		c.replaced = time.Now()
		cache.Invalidate()
	}
	c.mu.Unlock()
	keys, err := c.get(ctx)
	if err != nil {
		return ctx.Err() != nil // if ctx ended during the fetch, retry, so that the caller gets a timeout instead of the rejection, which would count as permanent
	}
	return keys.AccessKeyID != refused.AccessKeyID || keys.SecretAccessKey != refused.SecretAccessKey || keys.SessionToken != refused.SessionToken
}

// overloaded reports whether a credentials service has responded that it is temporarily unavailable or
// throttling.
func overloaded(err error) bool {
	var status interface{ HTTPStatusCode() int }
	if errors.As(err, &status) {
		if n := status.HTTPStatusCode(); n >= 500 || n == http.StatusTooManyRequests {
			return true
		}
	}

	var code interface{ ErrorCode() string }
	if !errors.As(err, &code) {
		return false
	}
	return strings.HasPrefix(code.ErrorCode(), "Throttling") || code.ErrorCode() == "IDPCommunicationError"
}

// isLastResort reports whether the SDK found no configured credentials, and has fallen back to the EC2
// instance role.
func isLastResort(p aws.CredentialsProvider) bool {
	s, ok := p.(aws.CredentialProviderSource)
	return ok && slices.Equal(s.ProviderSources(), []aws.CredentialSource{aws.CredentialSourceIMDS})
}

func denied(text string) error {
	return fmt.Errorf("%w: %w: %s", driver.ErrRefused, fs.ErrPermission, text)
}

// withoutSecrets returns err's message in a form that is safe to print. If the SDK can't parse the
// output of a credential_process, its error quotes all of that output, which may contain keys.
func withoutSecrets(err error) string {
	if strings.Contains(err.Error(), "process output:") {
		return "the output of credential_process is not in the JSON format that AWS specifies"
	}
	return strings.TrimPrefix(err.Error(), "failed to refresh cached credentials, ")
}
