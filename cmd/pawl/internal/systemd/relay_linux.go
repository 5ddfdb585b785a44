package systemd

import (
	"bytes"
	"crypto/rand"
	"net"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pawlock/pawl/cmd/pawl/internal/proc"
)

// relayTimeout limits how long the relay waits if systemd does not read its messages.
const relayTimeout = 10 * time.Second

// A relay receives the command's sd_notify messages, and forwards them to systemd from this process.
type relay struct {
	conn    *net.UnixConn
	systemd *net.UnixAddr
	ended   chan struct{} // closed when pass has returned
}

// openRelay starts a relay to systemd's socket, or returns nil if that is not a Unix socket address.
// The relay listens on an abstract socket, which the command can reach even on a read-only file system
// or after it has switched users.
func openRelay(socket string) (*relay, error) {
	if !strings.HasPrefix(socket, "/") && !strings.HasPrefix(socket, "@") {
		return nil, nil
	}
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Net: "unixgram", Name: "@pawl/notify/" + rand.Text()})
	if err != nil {
		return nil, err
	}
	if err := askForSenders(conn); err != nil {
		_ = conn.Close()
		return nil, err
	}
	r := &relay{conn: conn, systemd: &net.UnixAddr{Net: "unixgram", Name: socket}, ended: make(chan struct{})}
	go r.pass()
	return r, nil
}

// askForSenders makes the kernel attach the sender's credentials to each message.
func askForSenders(conn *net.UnixConn) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	var set error
	if err := raw.Control(func(fd uintptr) { set = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_PASSCRED, 1) }); err != nil {
		return err
	}
	return set
}

func (r *relay) address() string { return r.conn.LocalAddr().String() }

// pass forwards messages to systemd until it receives the empty message that close sends. It also
// forwards the file descriptors that are attached to a message, for two reasons: systemd-notify sends
// a descriptor and waits until systemd has closed it, and services send their sockets to systemd for
// storage.
func (r *relay) pass() {
	defer close(r.ended)
	const maxFiles = 253 // Linux's limit on the descriptors in one message
	text, control := make([]byte, 64<<10), make([]byte, unix.CmsgSpace(unix.SizeofUcred)+unix.CmsgSpace(4*maxFiles))
	for {
		n, controls, _, _, err := r.conn.ReadMsgUnix(text, control)
		if err != nil {
			return
		}
		sender, files := parseControl(control[:controls])
		if trusted(sender) {
			r.sendWithFiles(withoutMainPID(text[:n]), files)
		}
		for _, fd := range files {
			_ = unix.Close(fd)
		}
		if n == 0 && sender != nil && int(sender.Pid) == os.Getpid() {
			return
		}
	}
}

func parseControl(control []byte) (sender *unix.Ucred, files []int) {
	messages, _ := unix.ParseSocketControlMessage(control) // can't fail, because the kernel wrote these messages
	for _, m := range messages {
		if credentials, err := unix.ParseUnixCredentials(&m); err == nil {
			sender = credentials
		} else if rights, err := unix.ParseUnixRights(&m); err == nil {
			files = append(files, rights...)
		}
	}
	return sender, files
}

// trusted reports whether sender may send notifications for the service. The check is needed because
// anybody can write to an abstract socket. Descendants of this process are trusted. So is any process
// of root or of this process's user, because it could kill this process anyway.
func trusted(sender *unix.Ucred) bool {
	return sender != nil && (sender.Uid == 0 || int(sender.Uid) == os.Getuid() || proc.Descends(int(sender.Pid)))
}

// withoutMainPID returns message without its MAINPID lines, which would make another process the service's
// main process. pawl has to stay the main process, because systemd must wait until pawl has released the
// lock.
func withoutMainPID(message []byte) (kept []byte) {
	for line := range bytes.Lines(message) {
		if !bytes.HasPrefix(line, []byte("MAINPID")) {
			kept = append(kept, line...)
		}
	}
	return kept
}

func (r *relay) send(message string) { r.sendWithFiles([]byte(message), nil) }

// sendWithFiles sends a message to systemd, with file descriptors attached. It ignores errors, as
// services do, because the command can continue without systemd.
func (r *relay) sendWithFiles(message []byte, files []int) {
	if len(message) == 0 {
		return
	}
	var rights []byte
	if len(files) > 0 {
		rights = unix.UnixRights(files...)
	}
	_ = r.conn.SetWriteDeadline(time.Now().Add(relayTimeout))
	_, _, _ = r.conn.WriteMsgUnix(message, rights, r.systemd)
}

// close waits until the messages received so far are forwarded, and then closes the socket.
func (r *relay) close() {
	_ = r.conn.SetWriteDeadline(time.Now().Add(relayTimeout))
	if _, err := r.conn.WriteTo(nil, r.conn.LocalAddr()); err == nil {
		select {
		case <-r.ended:
		case <-time.After(relayTimeout):
		}
	}
	_ = r.conn.Close()
}
