package testserver

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// The access key and the secret key of a [MinIO]'s administrator. All other users have the same secret
// key.
const (
	MinIOUser   = "administrator"
	MinIOSecret = "secret/MARKER+key"
)

// MinIOBucket is the bucket that each [MinIO] has from the start.
const MinIOBucket = "locks"

// A MinIO is an S3-compatible server.
type MinIO struct {
	Addr string // host:port on the loopback interface

	*process
	dir string
	env []string
}

// SharedMinIO returns the MinIO that the tests of the package share. See [Shared].
func SharedMinIO(t testing.TB) *MinIO {
	t.Helper()
	m := *Shared(t, "MinIO", func(t testing.TB) *MinIO { return StartMinIO(t) })
	m.process = m.sharedWith(t)
	return &m
}

// StartMinIO starts a server with env added to its environment, and waits until it responds. Its web
// console and its update checks are turned off.
func StartMinIO(t testing.TB, env ...string) *MinIO {
	t.Helper()
	Conda(t, "minio", "minio")
	addr, dir := freeAddrs(t, 1)[0], memoryDir(t)
	defer starting.take(t)()
	m := &MinIO{Addr: addr, dir: dir, process: newProcess(t, "MinIO on "+addr)}
	m.env = append([]string{
		"HOME=" + dir, "MINIO_ROOT_USER=" + MinIOUser, "MINIO_ROOT_PASSWORD=" + MinIOSecret,
		"MINIO_UPDATE=off", "MINIO_BROWSER=off", "MINIO_CALLHOME_ENABLE=off", "MINIO_SCANNER_SPEED=slowest",
		"MINIO_CI_CD=on", // otherwise MinIO preallocates gigabytes
		"GOGC=400",
	}, env...)
	m.Start()
	m.Run("mb", "minio/"+MinIOBucket)
	return m
}

// Start starts the server again after Kill, with the data that it had.
func (m *MinIO) Start() {
	m.t.Helper()
	cmd := exec.Command(Conda(m.t, "minio", "minio"), "server", "--quiet", "--address", m.Addr, filepath.Join(m.dir, "data"))
	cmd.Env = m.env
	m.run(cmd)
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 10 * time.Second}
	polltest.UntilNil(m.t, m.name+" answers", func() error {
		resp, err := client.Get("http://" + m.Addr + "/minio/health/cluster")
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return fmt.Errorf("it says %s", resp.Status)
		}
		return nil
	})
}

// Run runs MinIO's client mc, and returns its output. The server has the alias "minio".
func (m *MinIO) Run(args ...string) string {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	home := tempDir(m.t)
	cmd := exec.CommandContext(ctx, Conda(m.t, "minio", "mc"), append([]string{"--quiet", "--config-dir", home}, args...)...)
	cmd.Env = []string{"HOME=" + home, "MC_UPDATE=off", "MC_HOST_minio=http://" + MinIOUser + ":" + MinIOSecret + "@" + m.Addr}
	out, err := cmd.CombinedOutput()
	if err != nil {
		m.t.Fatalf("mc %s: %v: %s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// Write puts an object at path, which begins with the bucket.
func (m *MinIO) Write(path, content string) {
	m.t.Helper()
	m.Run("cp", m.file(content), "minio/"+path)
}

// AddUser returns the access key of a new user who has only the permissions in policy.
func (m *MinIO) AddUser(policy string) string {
	m.t.Helper()
	user := Unique()
	m.Run("admin", "accesskey", "create", "minio", "--access-key", user, "--secret-key", MinIOSecret, "--policy", m.file(policy))
	return user
}

func (m *MinIO) file(content string) string {
	m.t.Helper()
	name := filepath.Join(tempDir(m.t), "content")
	if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
		m.t.Fatal(err)
	}
	return name
}

// URL returns a store URL for path, which begins with the bucket.
func (m *MinIO) URL(path string) string { return "s3://" + path + "?endpoint=http://" + m.Addr }

// isolateAWS replaces all AWS_ variables of this process and its children with those of [AWSEnv], so
// that no library looks for credentials on this machine, or contacts a metadata service.
func isolateAWS() {
	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); strings.HasPrefix(name, "AWS_") {
			os.Unsetenv(name)
		}
	}
	for _, entry := range AWSEnv() {
		name, value, _ := strings.Cut(entry, "=")
		os.Setenv(name, value)
	}
}

// AWSEnv returns the variables that [Run] sets. With them, a store URL without an endpoint goes to a
// closed local port.
func AWSEnv() []string {
	return []string{
		"AWS_ACCESS_KEY_ID=" + MinIOUser, "AWS_SECRET_ACCESS_KEY=" + MinIOSecret, "AWS_EC2_METADATA_DISABLED=true",
		"AWS_CONFIG_FILE=" + os.DevNull, "AWS_SHARED_CREDENTIALS_FILE=" + os.DevNull, "AWS_ENDPOINT_URL=http://127.0.0.1:1",
		// The SDK creates its credential clients before it reads AWS_ENDPOINT_URL, so they need their
		// own variables.
		"AWS_ENDPOINT_URL_STS=http://127.0.0.1:1", "AWS_ENDPOINT_URL_SSO=http://127.0.0.1:1", "AWS_ENDPOINT_URL_SSO_OIDC=http://127.0.0.1:1",
	}
}
