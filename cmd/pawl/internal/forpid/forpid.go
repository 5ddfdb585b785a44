// Package forpid implements pawl acquire --for-pid. A background process, the renewer, renews the locks
// until a script has exited, and so has every pawl run --handle-file that uses them. Then it releases them.
//
//   - forpid.go starts the renewer, from pawl acquire.
//   - renewer.go runs in the renewer, and script.go follows and stops its script.
//   - wake.go lets pawl release end the renewer.
package forpid

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pawlock/pawl/cmd/pawl/internal/proc"
	"github.com/pawlock/pawl/cmd/pawl/internal/waiting"
	"github.com/pawlock/pawl/storeurl"
)

// Command is the hidden command of the CLI that runs the renewer.
const Command = "keep-for"

// A Request is the message that acquire --for-pid sends to its background renewer. It is sent
// through a pipe, because the URLs may contain a password. The handle follows in a second message,
// once the renewer has opened the store.
type Request struct {
	URLs []string `json:"urls"`
	PID  int      `json:"pid"`
	File []byte   `json:"file"` // the path of --handle-file, as bytes because it need not be UTF-8

	Policy    Policy `json:"policy"`
	LogFormat string `json:"log_format"`

	PasswordCommand []byte `json:"password_command"` // any of its words may be a secret

	// Password is the output of --password-command. The renewer gets the output, because the command may
	// need a terminal, and the renewer has none.
	Password *string `json:"password"`

	PipedPassword []byte `json:"piped_password"` // the content of a --password-file that the renewer can't read again; otherwise null
}

// A Process is a renewer, as pawl acquire sees it.
type Process struct {
	in  io.WriteCloser
	out *bufio.Reader
}

var errRenewerEnded = errors.New("the background process has exited")

// Start starts the renewer for script, with the given flags, and returns when the renewer has opened the
// store. With an unresponsive host, opening can take longer than the TTL, so the caller must keep
// renewing the locks meanwhile. If a stop signal arrives first, Start returns [waiting.Stopped].
func Start(script *proc.Script, r Request, flags []string, signals <-chan os.Signal) (*Process, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(self, append([]string{Command}, flags...)...)
	cmd.Args[0] = "pawl"
	if script.MustShareStderr(os.Stderr) {
		cmd.Stderr = os.Stderr
	}
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := startDetached(cmd); err != nil {
		return nil, err
	}

	if err := json.NewEncoder(in).Encode(r); err != nil {
		return nil, err
	}
	k, opened := &Process{in, bufio.NewReader(out)}, make(chan struct{})
	go func() {
		defer close(opened)
		_, err = k.out.ReadString('\n')
	}()
	if sig := proc.Await(opened, signals); sig != nil {
		_ = cmd.Process.Kill()
		return nil, waiting.Stopped{Signal: sig}
	}
	if err != nil {
		return nil, fmt.Errorf("%w before it opened the store, perhaps because a certificate or credential is not in a regular file", errRenewerEnded)
	}
	return k, nil
}

// StartRenewing sends the text of the handles to the renewer, and returns once the renewer is renewing those
// locks. If StartRenewing is never called, the renewer exits when this process does.
func (k *Process) StartRenewing(handles string) error {
	if err := json.NewEncoder(k.in).Encode(handles); err != nil {
		return err
	}
	_ = k.in.Close()
	if b, _ := io.ReadAll(k.out); len(b) == 0 {
		return errRenewerEnded
	}
	return nil
}

// CanRead reports whether the renewer would find the same text in the file name as this process. A
// pipe is empty after the first read, and a path such as /dev/stdin or /dev/fd/3 names another file
// in each process.
func CanRead(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode().IsRegular() && !namesDescriptor(name)
}

// UnreadableFile returns a file in u that only this process can read, or "" if there is none. The
// renewer would fail on it, but only after the wait for the lock, and without naming the file.
func UnreadableFile(u *storeurl.URL) string {
	for _, server := range append([]*storeurl.URL{u}, u.Nodes...) {
		files := []string{server.TLS.CA, server.TLS.Cert, server.TLS.Key}
		for _, parameter := range []string{"creds", "kubeconfig", "sslrootcert", "sslcert", "sslkey"} {
			files = append(files, server.Get(parameter))
		}
		if i := slices.IndexFunc(files, namesDescriptor); i >= 0 {
			return files[i]
		}
	}
	return ""
}

// namesDescriptor reports whether name, or the target of that link, is one of this process's descriptors.
func namesDescriptor(name string) bool {
	target, _ := os.Readlink(name) // or it is no link
	return slices.ContainsFunc([]string{name, target}, func(path string) bool {
		path = filepath.Clean(path)
		return path == "/dev/stdin" || strings.HasPrefix(path, "/dev/fd/") || strings.HasPrefix(path, "/proc/self/fd/")
	})
}
