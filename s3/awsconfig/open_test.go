package awsconfig_test

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/s3api"
	"github.com/pawlock/pawl/internal/testkit/s3test"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/s3/awsconfig"
	"github.com/pawlock/pawl/storeurl"
)

func TestSpellingsOfAURL(t *testing.T) {
	for want, spellings := range map[string][]string{
		"s3://b1":                    {"s3://b1/", "S3://b1//", "s3a://b1", ` "s3://b1/" `, "s3://b1?", "s3://b1/.\r\n"},
		"s3://b1/a/B":                {"s3://b1/a/B/", "s3://b1//a//B", "s3://b1/./a%2FB"},
		"s3://b1/a%20b+%C3%A4%25%3F": {"s3://b1/a b+ä%25%3f/"},
		"s3://b1/a?endpoint=https://h&region=auto": {
			"s3://b1/a/?region=auto&endpoint=HTTPS://H:443/", "s3://b1/a?endpoint=https%3A%2F%2Fh&region=auto",
		},
		"s3://b1?endpoint=http://[::1]:9000": {"s3://b1/?endpoint=http://[::1]:9000/"},
	} {
		for _, text := range append(spellings, want) {
			if u, err := storeurl.Parse(text, awsconfig.Opener()); err != nil || u.String() != want {
				t.Errorf("%q: got %v, %v, want %s", text, u, err, want)
			}
		}
	}
}

func TestWrongURLsAreRefusedWithAdvice(t *testing.T) {
	for text, word := range map[string]string{
		"s3://":                                    "has no bucket name",
		"s3:///prefix":                             "has no bucket name",
		"s3://../other":                            "only letters",
		"s3://my bucket":                           "only letters",
		"s3://$BUCKET/a":                           "a bucket name",
		"s3://minio:9000/bucket":                   "?endpoint=http://HOST:PORT",
		"s3://key:MARKER@bucket":                   "AWS_ACCESS_KEY_ID",
		"s3://key:MARKER/x@bucket":                 "no user",
		"s3://b.s3.eu-west-1.amazonaws.com/a":      "host",
		"s3://b/a/../c":                            "..",
		"s3://b/a%0Ab":                             "control",
		"s3://b/a&endpoint=http://h":               "write ?",
		"s3://b/a&addressing=path":                 "write ?",
		"s3://b--use1-az4--x-s3":                   "not supported",
		"s3://b/a&region=eu-west-1":                "write ?",
		"s3://b?endpoint=localhost:9000":           "http://",
		"s3://b?endpoint=http://key:MARKER@h":      "AWS_SECRET_ACCESS_KEY",
		"s3://b?endpoint=http://key:MARKER/x@h":    "http://",
		"s3://b?region=example.com/":               "region",
		"s3://b?addressing=auto":                   "path, virtual",
		"s3://b?secret_access_key=MARKER":          "not supported by",
		"s3://b?endpoint=http://h&endpoint=ftp://": "twice",
	} {
		if _, err := storeurl.Parse(text, awsconfig.Opener()); err == nil || !strings.Contains(err.Error(), word) || strings.Contains(err.Error(), "MARKER") {
			t.Errorf("%s: got %v, want an error with %q, and no secret", text, err, word)
		}
	}
}

func FuzzURL(f *testing.F) {
	f.Add("b1/a//b/?endpoint=http://H:80/x/&region=eu-west-1")
	f.Add("b1/a%20b%25?profile=a%26b&addressing=PATH")
	f.Fuzz(func(t *testing.T, text string) {
		u, err := storeurl.Parse("s3://"+text, awsconfig.Opener())
		if err != nil {
			return
		}
		again, err := storeurl.Parse(u.String(), awsconfig.Opener())
		if err != nil || again.Path != u.Path || again.Get("endpoint") != u.Get("endpoint") {
			t.Errorf("%s: got %v, %v, want the same store", u, again, err)
		}
	})
}

// settings points the AWS SDK at a new home directory with the configuration file config, and sets the
// environment variables in env. It returns the directory.
func settings(t *testing.T, config string, env ...string) string {
	home := t.TempDir()
	write(t, filepath.Join(home, "config"), config)
	for _, entry := range append([]string{"HOME=" + home, "AWS_CONFIG_FILE=" + filepath.Join(home, "config")}, env...) {
		name, value, _ := strings.Cut(entry, "=")
		t.Setenv(name, value)
	}
	return home
}

func write(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
}

// This test only compares URLs, and sends no request.
func TestTheBucketIsWhereTheAWSToolsWouldLook(t *testing.T) {
	const config = `
[default]
region = eu-west-1
[profile all]
endpoint_url = http://all.test
[profile own]
endpoint_url = http://all.test
services = own
[services own]
s3 =
  endpoint_url = http://own.test
`
	for _, test := range []struct{ url, env, want string }{
		{"b1", "", "https://b1.s3.eu-west-1.amazonaws.com"},
		{"b1", "AWS_DEFAULT_REGION=eu-west-2", "https://b1.s3.eu-west-2.amazonaws.com"},
		{"b1", "AWS_DEFAULT_REGION=eu-west-2 AWS_REGION=eu-west-3", "https://b1.s3.eu-west-3.amazonaws.com"},
		{"b1?region=cn-north-1", "AWS_REGION=eu-west-3", "https://b1.s3.cn-north-1.amazonaws.com.cn"},
		{"b1", "AWS_CONFIG_FILE=" + os.DevNull, "https://b1.s3.us-east-1.amazonaws.com"},
		{"b1", "AWS_USE_FIPS_ENDPOINT=true AWS_USE_DUALSTACK_ENDPOINT=true", "https://b1.s3-fips.dualstack.eu-west-1.amazonaws.com"},
		{"b.1", "", "https://s3.eu-west-1.amazonaws.com/b.1"},
		{"b1?addressing=path", "", "https://s3.eu-west-1.amazonaws.com/b1"},
		{"b1", "AWS_PROFILE=all", "http://all.test/b1"},
		{"b1?profile=own", "AWS_PROFILE=all", "http://own.test/b1"},
		{"b1?profile=own", "AWS_ENDPOINT_URL=http://env.test/", "http://env.test/b1"},
		{"b1", "AWS_ENDPOINT_URL=http://env.test AWS_ENDPOINT_URL_S3=http://s3.test", "http://s3.test/b1"},
		{"b1", "AWS_ENDPOINT_URL_S3=http://s3.test AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=true", "https://b1.s3.eu-west-1.amazonaws.com"},
		{"b1?endpoint=http://url.test/v1", "AWS_ENDPOINT_URL_S3=http://s3.test", "http://url.test/v1/b1"},
		{"b1?endpoint=http://url.test:9000&addressing=virtual", "", "http://b1.url.test:9000"},
		{"b1?endpoint=http://b1.test", "", "http://b1.test/b1"},
		{"b1?endpoint=http://b1.a.b.test&addressing=path", "", "http://b1.a.b.test/b1"},
		{"b1?endpoint=http://url.test/b1", "", "error: seems to include the bucket name"},
		{"b1?endpoint=http://url.test/b1&addressing=virtual", "", "error: seems to include the bucket name"},
		{"b1?endpoint=http://b1.minio.test", "", "error: seems to include the bucket name"},
		{"b1", "AWS_ENDPOINT_URL=https://b1.s3.test", "error: seems to include the bucket name"},
		{"b1", "AWS_ENDPOINT_URL=http://key:MARKER@env.test", "error: a password"},
		{"b1", "AWS_REGION=example.test/", "error: not a region name"},
		{"b1?profile=missing", "", `error: no profile "missing": correct`},
		{"b1", "AWS_CA_BUNDLE=/missing.pem", "error: /missing.pem"},
	} {
		t.Run(test.url+" "+test.env, func(t *testing.T) {
			settings(t, config, append([]string{"AWS_ENDPOINT_URL="}, strings.Fields(test.env)...)...)
			u, err := storeurl.Parse("s3://"+test.url, awsconfig.Opener())
			if err != nil {
				t.Fatal(err)
			}
			bucket, err := awsconfig.Opener().Connect(u)
			word, wrong := strings.CutPrefix(test.want, "error: ")
			if wrong && (err == nil || !strings.Contains(err.Error(), word) || strings.Contains(err.Error(), "MARKER")) ||
				!wrong && (err != nil || bucket.(*s3api.Bucket).URL != test.want) {
				t.Errorf("got %+v, %v, want %s", bucket, err, test.want)
			}
		})
	}
}

// onlyFor returns the URL of a server that accepts only the credentials in user: an access key and a
// session token, separated by a space.
func onlyFor(t *testing.T, user *atomic.Value) string {
	bucket := new(s3test.Server)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, key, _ := strings.Cut(r.Header.Get("Authorization"), "Credential=")
		if key, _, _ = strings.Cut(key, "/"); key+" "+r.Header.Get("X-Amz-Security-Token") != user.Load() {
			s3test.Fail(w, http.StatusBadRequest, "ExpiredToken")
			return
		}
		bucket.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return "s3://locks?endpoint=" + server.URL
}

func TestNewCredentialsReplaceExpiredOnes(t *testing.T) {
	for name, keys := range map[string]func(home, token string){
		"a file": func(home, token string) {
			write(t, home+"/config", "[profile p]\r\naws_access_key_id = key\r\naws_secret_access_key = MARKER\r\naws_session_token = "+token+"\r\n")
		},
		"credential_process": func(home, token string) {
			write(t, home+"/config", "[profile p]\ncredential_process = cat "+home+"/keys\n")
			write(t, home+"/keys", fmt.Sprintf(`{"Version":1,"AccessKeyId":"key","SecretAccessKey":"MARKER","SessionToken":%q,"Expiration":"2200-01-01T00:00:00Z"}`, token))
		},
	} {
		t.Run(name, func(t *testing.T) {
			home, user := settings(t, ""), new(atomic.Value)
			keys(home, "MARKER1")
			user.Store("key MARKER1")
			url := onlyFor(t, user) + "&profile=p"
			b := open(t, url)
			c := acquire(t, b, "k")
			keys(home, "MARKER2")
			user.Store("key MARKER2")
			if _, err := b.Renew(t.Context(), c); err != nil {
				t.Errorf("with new credentials: got %v, want a renewal", err)
			}
			user.Store("nobody")
			if _, err := b.Renew(t.Context(), c); !errors.Is(err, fs.ErrPermission) || strings.Contains(err.Error(), "MARKER") {
				t.Errorf("without new credentials: got %v, want a denial without secrets", err)
			}
		})
	}
}

func TestARoleIsAssumedWithoutARegion(t *testing.T) {
	sts := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>role</AccessKeyId><SecretAccessKey>MARKER</SecretAccessKey>
<SessionToken>token</SessionToken><Expiration>2200-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleResult></AssumeRoleResponse>`)
	}))
	defer sts.Close()
	settings(t, "[profile p]\nrole_arn = arn:aws:iam::123456789012:role/r\nsource_profile = keys\n[profile keys]\naws_access_key_id = key\naws_secret_access_key = MARKER\n",
		"AWS_ENDPOINT_URL_STS="+sts.URL)
	user := new(atomic.Value)
	user.Store("role token")
	acquire(t, open(t, onlyFor(t, user)+"&profile=p"), "k")
}

func TestKeysFromAFileOfVariablesWork(t *testing.T) {
	settings(t, "", "AWS_ACCESS_KEY_ID=key\r", "AWS_SESSION_TOKEN=token\n", "AWS_REGION=eu-west-1\r")
	user := new(atomic.Value)
	user.Store("key token")
	acquire(t, open(t, onlyFor(t, user)), "k")
}

func TestACredentialProcessMayLeaveAChildBehind(t *testing.T) {
	home, user := settings(t, "[profile p]\ncredential_process = sh ~/process\n"), new(atomic.Value)
	write(t, home+"/process", `while [ -e "$0" ]; do sleep 0.2; done 2>&- &
echo '{"Version":1,"AccessKeyId":"key","SecretAccessKey":"MARKER","SessionToken":"token"}'`)
	user.Store("key token")
	acquire(t, open(t, onlyFor(t, user)+"&profile=p"), "k")
}

func TestABrokenCredentialProcessIsADenialWithoutSecrets(t *testing.T) {
	for _, command := range []string{"echo secret=MARKER", "false", `echo '{"Version":1,"SecretAccessKey":"MARKER"}'`} {
		settings(t, "[profile p]\ncredential_process = "+command+"\n")
		_, err := try(t, open(t, "s3://locks?endpoint=http://127.0.0.1:1&profile=p"), "k")
		if !errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), "process") || strings.Contains(err.Error(), "MARKER") {
			t.Errorf("%s: got %v, want a denial that names the process, and no secret", command, err)
		}
	}
}

func TestCertificates(t *testing.T) {
	certificates := testserver.NewCertificates(t)
	pair, err := tls.LoadX509KeyPair(certificates.ServerCert, certificates.ServerKey)
	if err != nil {
		t.Fatal(err)
	}
	secure, plain := httptest.NewUnstartedServer(new(s3test.Server)), httptest.NewServer(new(s3test.Server))
	secure.TLS, secure.EnableHTTP2, secure.Config.ErrorLog = &tls.Config{Certificates: []tls.Certificate{pair}}, true, log.New(io.Discard, "", 0)
	secure.TLS.NextProtos = []string{"h2", "http/1.1"}
	secure.StartTLS()
	defer secure.Close()
	defer plain.Close()
	settings(t, "")
	for endpoint, word := range map[string]string{
		secure.URL: "AWS_CA_BUNDLE",
		strings.Replace(secure.URL, "https", "http", 1): "scheme",
		strings.Replace(plain.URL, "http", "https", 1):  "write http://",
	} {
		if _, err := try(t, open(t, "s3://locks?endpoint="+endpoint), "k"); !errors.Is(err, driver.ErrUnsupported) || !strings.Contains(err.Error(), word) {
			t.Errorf("%s: got %v, want ErrUnsupported with %q", endpoint, err, word)
		}
	}
	url := "s3://locks?endpoint=" + secure.URL
	acquire(t, open(t, url+"&ca="+certificates.CA), "a")
	t.Setenv("AWS_CA_BUNDLE", certificates.CA)
	acquire(t, open(t, url), "b")
	acquire(t, open(t, url+"&cert="+certificates.ClientCert+"&key="+certificates.ClientKey), "c")
}
