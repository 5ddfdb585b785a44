package testserver

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// A SeaweedFS is a server for the protocol of S3, with the user and the bucket of a [MinIO].
type SeaweedFS struct {
	Addr string // host:port on the loopback interface

	*process
	dir, master string
}

// StartSeaweedFS starts a server without telemetry. Only make soak installs and runs it.
func StartSeaweedFS(t testing.TB) *SeaweedFS {
	t.Helper()
	if os.Getenv("PAWL_SOAK") == "" {
		t.Skip("make soak runs it")
	}
	program, dir, addrs := Conda(t, "seaweedfs", "weed"), tempDir(t), freeAddrs(t, 8)
	port := func(i int) string { _, p, _ := net.SplitHostPort(addrs[i]); return p }
	s := &SeaweedFS{Addr: addrs[0], process: newProcess(t, "SeaweedFS"), dir: dir, master: addrs[2] + "." + port(3)}
	cmd := exec.Command(program, "-logtostderr", "server", "-dir="+dir, "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false",
		"-master.peers=none", "-master.volumeSizeLimitMB=8", "-volume.max=100", "-s3", "-s3.ip.bind=127.0.0.1", "-s3.port.iceberg=0",
		"-s3.localSocket="+dir+"/s3.sock", "-filer.localSocket="+dir+"/filer.sock")
	for i, part := range []string{"s3", "master", "volume", "filer"} {
		cmd.Args = append(cmd.Args, "-"+part+".port="+port(2*i), "-"+part+".port.grpc="+port(2*i+1))
	}
	cmd.Dir, cmd.Env = dir, append(AWSEnv(), "HOME="+dir)
	s.run(cmd)
	polltest.UntilNil(t, "SeaweedFS listens", func() error {
		conn, err := net.Dial("tcp", s.Addr)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	s.Shell("s3.bucket.create -name " + MinIOBucket)
	return s
}

// Shell runs a command of weed shell, and returns its output.
func (s *SeaweedFS) Shell(command string) string {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, Conda(s.t, "seaweedfs", "weed"), "-logtostderr", "shell", "-master="+s.master)
	cmd.Dir, cmd.Env, cmd.Stdin = s.dir, []string{"HOME=" + s.dir, "TMPDIR=" + s.dir}, strings.NewReader(command+"\n")
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.t.Fatalf("weed shell: %s: %v: %s", command, errors.Join(err, ctx.Err()), out)
	}
	return string(out)
}

// URL returns a store URL for path, which begins with the bucket.
func (s *SeaweedFS) URL(path string) string { return "s3://" + path + "?endpoint=http://" + s.Addr }
