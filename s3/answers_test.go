package s3_test

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/s3test"
	"github.com/pawlock/pawl/internal/testkit/synctest"
)

// kind classifies err. The CLI exits with 77 for "denied", with 78 for "final", and with 69 for
// "refused" and "unknown".
func kind(err error) string {
	switch {
	case err == nil, errors.Is(err, driver.ErrHeld), errors.Is(err, driver.ErrLost):
		return fmt.Sprint(err)
	case errors.Is(err, driver.ErrUnsupported):
		return "final"
	case errors.Is(err, fs.ErrPermission):
		return "denied"
	case errors.Is(err, driver.ErrRefused):
		return "refused"
	}
	return "unknown"
}

func TestErrorResponsesAreClassifiedAndExplained(t *testing.T) {
	for _, test := range []struct {
		method     string
		status     int
		code       string // the S3 error code; empty for a proxy's error page
		kind, word string
	}{
		{"GET", 403, "AccessDenied", "denied", "s3:GetObject"},
		{"GET", 403, "AccessDenied", "denied", "s3:ListBucket"},
		{"PUT", 403, "AccessDenied", "denied", "s3:PutObject"},
		{"GET", 403, "InvalidAccessKeyId", "denied", "access key"},
		{"GET", 403, "SignatureDoesNotMatch", "denied", "secret key"},
		{"PUT", 400, "ExpiredToken", "denied", "log in again"},
		{"GET", 403, "RequestTimeTooSkewed", "final", "clock"},
		{"GET", 403, "InvalidObjectState", "final", "lifecycle"},
		{"PUT", 400, "KMS.DisabledException", "final", "KMS key"},
		{"PUT", 403, "KMS.AccessDeniedException", "denied", "kms:GenerateDataKey"},
		{"PUT", 400, "KMS.ThrottlingException", "refused", "Throttling"},
		{"GET", 404, "NoSuchBucket", "final", "no bucket"},
		{"PUT", 404, "NoSuchBucket", "final", "no bucket"},
		{"GET", 301, "PermanentRedirect", "final", "eu-west-1"},
		{"GET", 400, "AuthorizationHeaderMalformed", "final", "eu-west-1"},
		{"PUT", 301, "", "final", "301"},
		{"PUT", 302, "", "final", "302"},
		{"PUT", 307, "TemporaryRedirect", "refused", "TemporaryRedirect"},
		{"GET", 404, "", "final", "endpoint"},
		{"GET", 200, "", "final", "endpoint"},
		{"PUT", 404, "", "refused", "404"}, // the server has just served a read, so this 404 comes from a proxy that has lost its route
		{"PUT", 400, "RequestTimeout", "refused", "RequestTimeout"},
		{"GET", 500, "InternalError", "refused", "InternalError"},
		{"GET", 200, "InternalError", "refused", "InternalError"},
		{"PUT", 500, "InternalError", "unknown", "InternalError"},
		{"PUT", 200, "InternalError", "unknown", "InternalError"},
		{"PUT", 504, "", "unknown", "504"},
		{"PUT", 408, "", "unknown", "408"},
		{"PUT", 503, "SlowDown", "unknown", "SlowDown"},
		{"PUT", 409, "ConditionalRequestConflict", "unknown", "concurrent write"},
	} {
		t.Run(fmt.Sprint(test.method, " ", test.status, " ", test.code), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				server := new(s3test.Server)
				_, err := connect(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					if r.Method != test.method || isProbe(r) {
						server.ServeHTTP(w, r)
						return
					}
					w.Header().Set("X-Amz-Bucket-Region", "eu-west-1")
					w.Header().Set("Location", s3test.URL+"/probes/elsewhere")
					server.Set("probes/elsewhere", "{}") // following the redirect would return 200 and an ETag
					if test.method == "PUT" {
						w.Header().Set("ETag", `"1"`)
					}
					if test.code == "" {
						http.Error(w, "<html>a proxy</html>", test.status)
						return
					}
					s3test.Fail(w, test.status, test.code)
				})).Acquire(t.Context(), mutex("k"))
				if kind(err) != test.kind || !strings.Contains(err.Error(), test.word) || test.status != 503 && strings.Contains(err.Error(), s3test.Secret) {
					t.Errorf("got %s: %v, want %s with %q, and no secret", kind(err), err, test.kind, test.word)
				}
			})
		})
	}
}

// The server executes each write, but the client gets an error response for it.
func TestAWriteThatSeemsToFailIsFound(t *testing.T) {
	for status, code := range map[int]string{409: "ConditionalRequestConflict", 503: "SlowDown", 429: "TooManyRequests"} {
		synctest.Test(t, func(t *testing.T) {
			server := new(s3test.Server)
			lockTwice(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if a := answer(server, r); writesLock(r) && a.Code == 200 {
					s3test.Fail(w, status, code)
				} else {
					pass(w, a)
				}
			}))
		})
	}
}

func TestARefusalAfterARepeatedWriteIsNoProofThatNothingWasDone(t *testing.T) {
	for status, code := range map[int]string{409: "ConditionalRequestConflict", 503: "SlowDown"} {
		synctest.Test(t, func(t *testing.T) {
			server, writes := new(s3test.Server), 0
			_, err := connect(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if a := answer(server, r); !writesLock(r) && writes == 0 { // a later read would show the grant
					pass(w, a)
				} else if writes++; writes == 1 {
					s3test.Fail(w, status, code)
				} else {
					s3test.Fail(w, 400, "ExpiredToken")
				}
			})).Acquire(t.Context(), mutex("k"))
			if err == nil || errors.Is(err, driver.ErrRefused) || strings.Contains(err.Error(), s3test.Secret) {
				t.Errorf("after %d: got %v, want an unknown outcome, and no secret", status, err)
			}
		})
	}
}

func TestRetryAfterIsWaitedOut(t *testing.T) {
	for _, status := range []int{429, 503} {
		synctest.Test(t, func(t *testing.T) {
			server, began, early := new(s3test.Server), time.Now(), 0
			acquire(t, connect(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if time.Since(began) < 7*time.Second {
					early++
					w.Header().Set("Retry-After", "7")
					s3test.Fail(w, status, "SlowDown")
					return
				}
				server.ServeHTTP(w, r)
			})), "k")
			if took := time.Since(began); early != 1 || took != 7*time.Second {
				t.Errorf("%d: got %d early requests and a grant after %v, want 1 and 7s", status, early, took)
			}
		})
	}
}

func TestADamagedObjectIsNamedAndNotOverwritten(t *testing.T) {
	for _, damage := range []func(string) string{
		func(string) string { return "" },
		func(string) string { return "{}" },
		func(string) string { return "null" },
		func(string) string { return "<Error><Code>NoSuchKey</Code></Error>" },
		func(whole string) string { return whole[:len(whole)/2] },
		func(whole string) string { return strings.Replace(whole, `"k"`, `"other"`, 1) },
	} {
		server := new(s3test.Server)
		holder := connect(t, server)
		c := acquire(t, holder, "k")
		name := slices.Collect(maps.Keys(server.Objects("locks/")))[0]
		text := damage(server.Objects(name)[name])
		server.Set(name, text)
		_, taken := connect(t, server).Acquire(t.Context(), mutex("k"))
		_, shown := connect(t, server).Inspect(t.Context(), "k", driver.Query{Limit: 1, AllowStale: true})
		for _, err := range []error{taken, shown} {
			if kind(err) != "final" || !strings.Contains(err.Error(), name) {
				t.Errorf("%q: got %v, want ErrUnsupported with %s", text, err, name)
			}
		}
		if _, err := holder.Renew(t.Context(), c); err == nil {
			t.Errorf("%q: got a renewal, want an error", text)
		}
		if got := server.Objects(name)[name]; got != text {
			t.Errorf("got the object %q, want still %q", got, text)
		}
	}
}

func TestAHolderLearnsThatItsObjectWasDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := new(s3test.Server)
		b := connect(t, server)
		c := acquire(t, b, "k")
		for name := range server.Objects("locks/") {
			r, _ := http.NewRequest(http.MethodDelete, s3test.URL+"/"+name, nil)
			s3test.Prepare(server, r)()
		}
		if _, err := b.Renew(t.Context(), c); !errors.Is(err, driver.ErrLost) {
			t.Errorf("got %v, want ErrLost", err)
		}
		time.Sleep(time.Second)
		if next := acquire(t, connect(t, server), "k"); next.Grant.Token <= c.Grant.Token {
			t.Errorf("got the token %d after %d, want a greater one", next.Grant.Token, c.Grant.Token)
		}
	})
}

// A server that gives the same response to every request must never cause a grant, or make a call
// hang.
func FuzzAnswers(f *testing.F) {
	f.Add(200, `"a"`, `{"key":"k"}`)
	f.Add(404, ``, `<Error><Code>NoSuchKey</Code></Error>`)
	f.Add(409, `W/"a"`, `<?xml version="1.0"?><Error><Code>OperationAborted</Code><Region>x</Region></Error>`)
	f.Add(200, `*`, `<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>t</NextContinuationToken><Contents><Key>locks/k</Key></Contents></ListBucketResult>`)
	f.Fuzz(func(t *testing.T, status int, etag, body string) {
		if status < 200 || status > 599 {
			t.Skip()
		}
		synctest.Test(t, func(t *testing.T) {
			b := connect(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("ETag", etag)
				w.WriteHeader(status)
				fmt.Fprint(w, body)
			}))
			if _, err := b.Acquire(t.Context(), mutex("k")); err == nil {
				t.Error("got a grant from a server that always says the same")
			}
			for range b.List(t.Context(), "") {
			}
		})
	})
}
