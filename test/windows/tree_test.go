//go:build windows

package windows

import (
	"context"
	"crypto/rand"
	"io"
	"net"
	"net/url"
	"syscall"
	"testing"
	"time"
)

func TestTreeDiesBeforeTheLeaseExpires(t *testing.T) {
	t.Parallel()
	a, direct, key := newAccount(t), redisURL(t), rand.Text()
	proxied, disconnect := proxyTo(a, direct)
	holder := a.pawl("run --ttl 15s --kill-after 5s --url "+proxied+" "+key, childArgs("tree")...)
	tree := a.startedTree()
	next := a.pawl("acquire --url", direct, key)
	disconnect()
	next.exits(0)
	tree.wantExited(t, 0)
	holder.exits(79, "LOCK LOST", "KILL sent", "stopped before the lease")
}

// proxyTo returns another URL of store, which works until disconnect is called.
func proxyTo(a *account, store string) (proxied string, disconnect func()) {
	u, err := url.Parse(store)
	a.check(err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	a.check(err)
	ctx, disconnect := context.WithCancel(a.t.Context())
	context.AfterFunc(ctx, func() { listener.Close() })
	forward := func(to, from net.Conn) {
		context.AfterFunc(ctx, func() { from.Close() })
		_, _ = io.Copy(to, from)
	}
	go func(address string) {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			if server, err := net.Dial("tcp", address); err == nil {
				go forward(client, server)
				go forward(server, client)
			}
		}
	}(u.Host)
	u.Host = listener.Addr().String()
	return u.String(), disconnect
}

func TestTreeDiesAfterAForcedRelease(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	holder := a.pawl("once --every 1h --ttl 15s job", childArgs("tree")...)
	tree := a.startedTree()
	a.pawl("force-release job --yes --id", a.holderID("job")).exits(0)
	holder.exits(79, "LOCK LOST", "KILL sent")
	tree.wantExited(t, 0)
}

func TestTreeDiesWhenPawlIsKilled(t *testing.T) {
	t.Parallel()
	for _, line := range []string{"run job", "once --every 1h job", fenceCheck} {
		a := newAccount(t)
		holder := a.pawl(line, childArgs("tree")...)
		tree := a.startedTree()
		holder.kill()
		tree.wantExited(t, 30*time.Second)
	}
}

func TestMaxRuntimeKillsTheCommand(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	a.pawl("run --max-runtime 1s --stop-timeout 1h job", childArgs("stay", "command")...).exits(124, "KILL sent")
	a.pawl("acquire -n job").exits(0)
}

// leaveChild runs a command that exits while its child still runs.
func (a *account) leaveChild(line string) (*invocation, descendants) {
	holder := a.pawl(line, childArgs("parent", "stay", "child")...)
	child := a.started("child")
	a.finish("command")
	return holder, child
}

func TestLeftoversWarnLetsThemOutlivePawl(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	holder, _ := a.leaveChild("run --leftovers warn job")
	holder.exits(0, "1 process", "--leftovers=warn")
	a.pawl("acquire -n job").exits(0)
	a.finish("child")
}

func TestLeftoversKeepTheLock(t *testing.T) {
	t.Parallel()
	for line, says := range map[string]string{"run job": "--leftovers=auto", "run --leftovers wait job": "--leftovers=wait"} {
		a := newAccount(t)
		holder, _ := a.leaveChild(line)
		holder.prints(says)
		a.pawl("acquire -n job").exits(75)
		a.finish("child")
		holder.exits(0)
	}
}

func TestLeftoversAreKilled(t *testing.T) {
	t.Parallel()
	for _, line := range []string{"run --leftovers kill job", fenceCheck} {
		holder, child := newAccount(t).leaveChild(line)
		holder.exits(0)
		child.wantExited(t, 0)
	}
}

func TestStoreAppGetsAWarning(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	a.write(`Microsoft\WindowsApps\tool.cmd`, "@exit /b 9\r\n")
	a.env = append(a.env, "PATH="+a.path(`Microsoft\WindowsApps`))
	for _, line := range []string{"run job", "once --every 1h job", fenceCheck} {
		a.pawl(line, "tool").exits(9, "Microsoft Store app")
	}
}

func TestConsoleHostIsNoLeftover(t *testing.T) {
	t.Parallel()
	cmd := pawlCommand("run job", childArgs("exit", "0")...)
	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: flagDetached}
	if got := newAccount(t).start(cmd).exits(0); got != "" {
		t.Errorf("got %q, want no output", got)
	}
}
