// Package s3api makes the requests of the S3 protocol that locks need. Package s3 and pawl doctor
// share it.
package s3api

import (
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/doubt"
	"github.com/pawlock/pawl/internal/storehttp"
	"github.com/pawlock/pawl/internal/workers"
)

// The folders below the prefix. No name in them has a slash, so two prefixes share no object.
const (
	Locks  = "locks/"
	Probes = "probes/"
)

// A Bucket is the part of a bucket below a prefix. Names of objects are relative to that prefix.
type Bucket struct {
	HTTP   *http.Client // signs the requests
	URL    string       // without a slash at its end
	Prefix string       // as [CleanPrefix] returns it

	requests *storehttp.Client
	answered atomic.Bool // the server has given an answer that only S3 gives
	unquoted atomic.Bool // the server wants If-Match without quotes, as some versions of Ceph do
}

// New returns a bucket, and sends nothing. The URL and the prefix must be clean.
func New(client *http.Client, url, prefix string) *Bucket {
	return &Bucket{HTTP: client, URL: url, Prefix: prefix, requests: storehttp.New(client)}
}

// An Object is the answer to a read or a write.
type Object struct {
	ETag string // without quotes; empty if there is no object, or if the condition of a write has failed
	Data []byte // of a read
	Date time.Time
}

// Get reads an object.
func (b *Bucket) Get(ctx context.Context, name string) (Object, error) {
	a, err := b.send(ctx, http.MethodGet, b.path(name), nil, http.Header{})
	if err != nil {
		return Object{}, err
	}
	o := Object{ETag: etag(a), Data: a.Body, Date: a.Date}
	switch {
	case a.Status == http.StatusNotFound && ParseFailure(a.Body).Code == "NoSuchKey":
		o = Object{Date: a.Date}
	case a.Status != http.StatusOK || o.ETag == "":
		return Object{}, b.explain(a, GetObject, name)
	}
	if encoding := cmp.Or(a.Header.Get("Content-Encoding"), "identity"); o.ETag != "" && encoding != "identity" {
		return Object{}, fmt.Errorf("%w: the object %q came with the encoding %.20q, although pawl asked for none: turn compression off in the proxy", driver.ErrUnsupported, b.Prefix+name, encoding)
	}
	b.answered.Store(true)
	return o, nil
}

// conflicts is how often a write is sent while the server says that another one is under way.
const conflicts = 6

// Put writes an object if it has the ETag old, and returns its new ETag. If old is empty, there must be
// no object. If the condition fails, Put returns an empty ETag, and no error.
func (b *Bucket) Put(ctx context.Context, name, old string, data []byte) (Object, error) {
	o, err := b.put(ctx, name, old, data)
	if errors.Is(err, errMissing) {
		return o, nil
	}
	return o, err
}

var errMissing = errors.New("the object was deleted")

// put is Put, but returns errMissing if the server has found no object to compare old with.
func (b *Bucket) put(ctx context.Context, name, old string, data []byte) (Object, error) {
	sum := md5.Sum(data) // a bucket with Object Lock demands it
	header := http.Header{"Content-Type": {"application/json"}, "Content-Md5": {base64.StdEncoding.EncodeToString(sum[:])}}
	switch {
	case old == "":
		header.Set("If-None-Match", "*")
	case b.unquoted.Load():
		header.Set("If-Match", old)
	default:
		header.Set("If-Match", `"`+old+`"`)
	}
	for try := 0; ; try++ {
		a, err := b.send(ctx, http.MethodPut, b.path(name), data, header)
		if err == nil {
			switch code := ParseFailure(a.Body).Code; {
			case a.Status == http.StatusOK && code == "" && etag(a) != "":
				return Object{ETag: etag(a), Date: a.Date}, nil
			case a.Status == http.StatusPreconditionFailed:
				return Object{Date: a.Date}, nil
			case a.Status == http.StatusNotFound && code == "NoSuchKey" && old != "":
				return Object{Date: a.Date}, errMissing
			case a.Status == http.StatusConflict && (code == "ConditionalRequestConflict" || code == "OperationAborted"):
				// The other write may be a copy of ours that a proxy has sent. A read could come too
				// early to show it. So ask again, until the server has decided about the condition.
				if workers.Sleep(ctx, upToTwice(10*time.Millisecond<<try)) == nil && try+1 < conflicts {
					continue
				}
				return Object{}, cmp.Or(ctx.Err(), fmt.Errorf("the server says again and again that another write of %q is under way (%s)", b.Prefix+name, code))
			}
			err = b.explain(a, PutObject, name)
		} else if a, ok := errors.AsType[*storehttp.Answer](err); ok && a.Status/100 == 4 && a.Status != http.StatusTooManyRequests {
			err = doubt.Wrap(b.explain(a, PutObject, name)) // it came after a 503. Its body may quote the session token
		}
		if try > 0 {
			err = doubt.Wrap(err)
		}
		return Object{}, err
	}
}

func upToTwice(d time.Duration) time.Duration { return d + rand.N(d) }

// Delete removes an object. Locks never need that.
func (b *Bucket) Delete(ctx context.Context, name string) error {
	a, err := b.send(ctx, http.MethodDelete, b.path(name), nil, http.Header{})
	if err == nil && a.Status/100 != 2 {
		err = b.explain(a, "s3:DeleteObject", name)
	}
	return err
}

// Setting returns the XML of a setting of the bucket, such as "versioning", or nil if the bucket has
// none. The user needs the right to action.
func (b *Bucket) Setting(ctx context.Context, name, action string) ([]byte, error) {
	a, err := b.send(ctx, http.MethodGet, "/?"+name+"=", nil, http.Header{})
	if err != nil {
		return nil, err
	}
	switch code := ParseFailure(a.Body).Code; {
	case a.Status == http.StatusOK && code == "":
		return a.Body, nil
	case a.Status == http.StatusNotFound && strings.HasSuffix(code, "Configuration"):
		return nil, nil
	}
	return nil, b.explain(a, action, "")
}

func (b *Bucket) path(name string) string {
	return "/" + strings.ReplaceAll(escape(b.Prefix+name), "%2F", "/")
}

// readTries is how often a read is sent if the server fails.
const readTries = 3

func (b *Bucket) send(ctx context.Context, method, path string, body []byte, header http.Header) (*storehttp.Answer, error) {
	header.Set("Accept-Encoding", "identity") // a proxy that compresses an object changes its ETag
	for try := 1; ; try++ {
		a, err := b.requests.Do(ctx, storehttp.Request{Method: method, URL: b.URL + path, Header: header, Body: body})
		// S3 fails now and then, and one such read must not end a list of thousands.
		if err != nil || method != http.MethodGet || a.Status < 500 || a.Status == http.StatusNotImplemented || try == readTries || workers.Sleep(ctx, upToTwice(50*time.Millisecond)) != nil {
			return a, unconnected(err)
		}
	}
}

// etag returns the ETag of an answer, without quotes. A proxy that may compress marks it as weak.
// It is still the server's, and only the server compares it.
func etag(a *storehttp.Answer) string {
	tag := strings.Trim(strings.TrimPrefix(a.Header.Get("ETag"), "W/"), `"`)
	if tag == "*" || strings.ContainsAny(tag, `", `) { // as a condition, that would match more than one version
		return ""
	}
	return tag
}

// Close closes the connections that are not in use.
func (b *Bucket) Close() error {
	b.HTTP.CloseIdleConnections()
	return nil
}
