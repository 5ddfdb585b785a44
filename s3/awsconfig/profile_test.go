package awsconfig_test

import (
	"crypto/fips140"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/s3test"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// startSTS returns the variable for a server whose roles have the token with which they were asked for.
func startSTS(t *testing.T) string {
	sts := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `<%sResponse><%[1]sResult><Credentials><AccessKeyId>key</AccessKeyId><SecretAccessKey>MARKER</SecretAccessKey>
<SessionToken>%s</SessionToken><Expiration>2200-01-01T00:00:00Z</Expiration></Credentials></%[1]sResult></%[1]sResponse>`,
			r.FormValue("Action"), r.Header.Get("X-Amz-Security-Token")+r.FormValue("WebIdentityToken"))
	}))
	t.Cleanup(sts.Close)
	return "AWS_ENDPOINT_URL_STS=" + sts.URL
}

func TestEachSourceIsAskedAtOpenAndAgainWithoutAPrompt(t *testing.T) {
	const role, process = "role_arn = arn:aws:iam::123456789012:role/r\n", "credential_process = sh HOME/process\n"
	for name, profile := range map[string]string{
		"a process":           process,
		"a role by a process": role + "source_profile = keys\n[profile keys]\n" + process,
		"a web identity":      role + "web_identity_token_file = HOME/token\n",
	} {
		t.Run(name, func(t *testing.T) {
			home, user := settings(t, "", startSTS(t), "GPG_TTY=terminal"), new(atomic.Value)
			write(t, home+"/config", "[profile p]\n"+strings.ReplaceAll(profile, "HOME", home))
			write(t, home+"/process", `echo "${GPG_TTY:-none}" >>~/runs
printf '{"Version":1,"AccessKeyId":"key","SecretAccessKey":"MARKER","SessionToken":"%s"}' $(cat ~/token)`)
			write(t, home+"/token", "old")
			user.Store("key old")
			url := onlyFor(t, user) + "&profile=p"
			open(t, url)
			b := open(t, url)
			write(t, home+"/token", "new") // too late for the first request
			c := acquire(t, b, "k")
			user.Store("key new")
			if _, err := b.Renew(t.Context(), c); err != nil {
				t.Error(err)
			}
			if runs, _ := os.ReadFile(home + "/runs"); strings.Contains(profile, process) && string(runs) != "terminal\nnone\n" {
				t.Errorf("got the runs %q, want one that may prompt, and one that may not", runs)
			}
		})
	}
}

func TestCredentialsAreReloadedAfterUnauthorizedOrAccessDenied(t *testing.T) {
	for status, code := range map[int]string{401: "Unauthorized", 403: "AccessDenied"} {
		const profile = "[profile p]\naws_secret_access_key = MARKER\naws_access_key_id = "
		home, bucket := settings(t, profile+"old"), new(s3test.Server)
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.Contains(r.Header.Get("Authorization"), "=old/") {
				s3test.Fail(w, status, code)
				return
			}
			bucket.ServeHTTP(w, r)
		}))
		defer server.Close()
		b := open(t, "s3://locks?profile=p&endpoint="+server.URL)
		write(t, home+"/config", profile+"new")
		polltest.UntilNil(t, "new keys after "+code, func() error {
			_, err := b.Inspect(t.Context(), "k", driver.Query{Limit: 1, AllowStale: true})
			return err
		})
	}
}

func TestOnlyFIPS(t *testing.T) {
	if !fips140.Enforced() {
		cmd := exec.Command(os.Args[0], "-test.run=^TestOnlyFIPS$")
		cmd.Env = append(os.Environ(), "GODEBUG=fips140=only")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	url := testserver.SharedMinIO(t).URL(testserver.MinIOBucket)
	acquire(t, open(t, url), "k")
	const start, role = "sso_start_url = http://127.0.0.1:1\nsso_region = us-east-1\n", "sso_account_id = 1\nsso_role_name = r\n"
	settings(t, "[profile short]\naws_access_key_id = key\naws_secret_access_key = 123456789\n"+
		"[profile sso]\n"+start+role+"[profile session]\nsso_session = s\n"+role+"[sso-session s]\n"+start)
	for profile, want := range map[string]error{"short": driver.ErrUnsupported, "sso": fs.ErrPermission, "session": fs.ErrPermission} {
		if _, err := try(t, open(t, url+"&profile="+profile), "k"); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", profile, err, want)
		}
	}
}
