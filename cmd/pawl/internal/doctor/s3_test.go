package doctor_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/internal/testkit/s3test"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestS3(t *testing.T) {
	t.Parallel()
	server, bucket := testserver.SharedMinIO(t), testserver.Unique()
	server.Run("mb", "minio/"+bucket)
	r := examine(t, server.URL(bucket+"/app"))
	for _, id := range []string{"S3-RIGHTS", "S3-CONDITIONS", "S3-RACE", "S3-VERSIONING", "S3-LIFECYCLE", "S3-CLOCK", "S3-KEYS"} {
		expect(t, r, id, doctor.Pass)
	}
	if r.Promises.Exclusive.Answer != doctor.Yes || !strings.Contains(r.Kind, server.Addr) {
		t.Errorf("got %+v of %q, want exclusion, and the name of the server", r.Promises, r.Kind)
	}
	if left := server.Run("find", "minio/"+bucket); strings.Count(left, "\n") != 1 || !strings.Contains(left, "app/probes/") {
		t.Errorf("got the objects %q, want only that of the probe", left)
	}

	server.Run("version", "enable", "minio/"+bucket)
	server.Run("ilm", "rule", "add", "--prefix", "app/", "--expire-days", "1", "minio/"+bucket)
	r = examine(t, server.URL(bucket+"/app"))
	expect(t, r, "S3-VERSIONING", doctor.Warn)
	expect(t, r, "S3-LIFECYCLE", doctor.Warn)
}

// serveS3 returns the URL of a store on an in-memory bucket. All requests go through front.
func serveS3(t *testing.T, front func(w http.ResponseWriter, r *http.Request, bucket *s3test.Server)) string {
	bucket := new(s3test.Server)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { front(w, r, bucket) }))
	t.Cleanup(server.Close)
	return "s3://locks/app?endpoint=" + server.URL
}

func TestS3NamesEachMissingAction(t *testing.T) {
	t.Parallel()
	for action, denies := range map[string]func(*http.Request, *s3test.Server) bool{
		"s3:PutObject": func(r *http.Request, _ *s3test.Server) bool { return r.Method == "PUT" },
		"s3:GetObject": func(r *http.Request, _ *s3test.Server) bool { return r.Method == "GET" && r.URL.RawQuery == "" },
		"s3:ListBucket": func(r *http.Request, bucket *s3test.Server) bool { // as on AWS, a missing object is denied too
			name := strings.TrimPrefix(r.URL.Path, "/locks/")
			return r.Method == "GET" && bucket.Objects(name)[name] == ""
		},
	} {
		r := examine(t, serveS3(t, func(w http.ResponseWriter, r *http.Request, bucket *s3test.Server) {
			if denies(r, bucket) {
				s3test.Fail(w, http.StatusForbidden, "AccessDenied")
				return
			}
			bucket.ServeHTTP(w, r)
		}))
		if f := of(r, "S3-RIGHTS"); r.Failed() != 1 || f.Status != doctor.Fail || !strings.Contains(f.Do, action) {
			t.Errorf("got %+v, want one failure, which names %s", r.Findings, action)
		}
		expect(t, r, "S3-VERSIONING", doctor.Unknown)
	}
}

func TestS3NamesAnEncryptionPolicyAsACauseOfADeniedWrite(t *testing.T) {
	t.Parallel()
	r := examine(t, serveS3(t, func(w http.ResponseWriter, r *http.Request, bucket *s3test.Server) {
		if r.Method == "PUT" && r.Header.Get("X-Amz-Server-Side-Encryption") == "" {
			s3test.Fail(w, http.StatusForbidden, "AccessDenied")
			return
		}
		bucket.ServeHTTP(w, r)
	}))

	if f := of(r, "S3-RIGHTS"); f.Status != doctor.Fail || !strings.Contains(f.Do, "encryption header") {
		t.Errorf("got %+v, want a failure whose advice names the encryption header", f)
	}
}

func TestS3ThatIgnoresACondition(t *testing.T) {
	t.Parallel()
	r := examine(t, serveS3(t, func(w http.ResponseWriter, r *http.Request, bucket *s3test.Server) {
		r.Header.Del("If-None-Match")
		w.Header().Set("Date", time.Now().Add(time.Hour).UTC().Format(http.TimeFormat))
		bucket.ServeHTTP(w, r)
	}))
	expect(t, r, "S3-CONDITIONS", doctor.Fail)
	expect(t, r, "S3-CLOCK", doctor.Warn)
	if r.Promises.Exclusive.Answer != doctor.No {
		t.Errorf("got %+v, want no exclusion", r.Promises)
	}
}

// The server waits until all eight writers have arrived, and then lets each pass as if it had checked
// their conditions before any write.
func TestS3ThatChecksFirstAndWritesLater(t *testing.T) {
	t.Parallel()
	for _, header := range []string{"If-Match", "If-None-Match"} {
		var checked sync.WaitGroup
		checked.Add(8)
		r := examine(t, serveS3(t, func(w http.ResponseWriter, r *http.Request, bucket *s3test.Server) {
			if strings.Contains(r.URL.Path, "/race-") && r.Header.Get(header) != "" {
				checked.Done()
				checked.Wait()
				r.Header.Del(header)
			}
			bucket.ServeHTTP(w, r)
		}))
		expect(t, r, "S3-CONDITIONS", doctor.Pass)
		if f := of(r, "S3-RACE"); f.Status != doctor.Fail || !strings.Contains(f.What, header) || r.Promises.Exclusive.Answer != doctor.No {
			t.Errorf("got %+v and %+v, want a failure with %s, and no exclusion", f, r.Promises, header)
		}
	}
}

func TestS3LifecycleRules(t *testing.T) {
	t.Parallel()
	const on, daily = "<Status>Enabled</Status>", "<Expiration><Days>1</Days></Expiration>"
	prefix := func(p string) string { return "<Filter><Prefix>" + p + "</Prefix></Filter>" }
	for rule, warning := range map[string]string{
		on + daily:                               "TTL",
		on + daily + "<Prefix>ap</Prefix>":       "TTL",
		on + daily + prefix("app/locks/reports"): "TTL",
		on + daily + "<Filter><And><Prefix>app/</Prefix><ObjectSizeLessThan>9999</ObjectSizeLessThan></And></Filter>": "TTL",
		on + "<Expiration><Days>30</Days></Expiration>":                                                               "more than 29 days",
		on + "<Expiration><Date>2031-01-01T00:00:00Z</Date></Expiration>":                                             "2031-01-01",
		on + "<Transition><Days>400</Days><StorageClass>GLACIER</StorageClass></Transition>":                          "archives",
		on + "<Transition><Days>30</Days><StorageClass>STANDARD_IA</StorageClass></Transition>":                       "",
		on + "<Expiration><Days>366</Days></Expiration>":                                                              "",
		on + "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>":                   "",
		on + "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>":          "",
		on + daily + "<Filter><Tag><Key>a</Key><Value>b</Value></Tag></Filter>":                                       "",
		on + daily + prefix("app2/"):        "",
		on + daily + prefix("app/probes/"):  "",
		"<Status>Disabled</Status>" + daily: "",
	} {
		f := of(examine(t, serveS3(t, func(w http.ResponseWriter, r *http.Request, bucket *s3test.Server) {
			if r.URL.Query().Has("lifecycle") {
				fmt.Fprintf(w, `<LifecycleConfiguration xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Rule><ID>r</ID>%s</Rule></LifecycleConfiguration>`, rule)
				return
			}
			bucket.ServeHTTP(w, r)
		})), "S3-LIFECYCLE")
		if warning == "" && f.Status != doctor.Pass || warning != "" && (f.Status != doctor.Warn || !strings.Contains(f.What, warning)) {
			t.Errorf("%s: got %+v, want the warning %q", rule, f, warning)
		}
	}
}
