//go:build linux

package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// A host is a network namespace on the bridge.
type host struct {
	name   string
	number int    // the last byte of its addresses
	dir    string // its files, which survive a reboot
}

// bridgeNumber is the number of this process, which reaches every host during every fault.
const bridgeNumber = 254

func (h host) String() string       { return h.name }
func (h host) ip() string           { return fmt.Sprint("10.77.0.", h.number) }
func (h host) addr(port int) string { return fmt.Sprint(h.ip(), ":", port) }

// createNetwork makes the bridge in this process's namespaces, and connects the hosts to it.
func createNetwork(dir string, hosts []host) error {
	if os.Getpid() != 1 {
		return errors.New("this process has no namespaces of its own: leave out -isolated")
	}
	names := "127.0.0.1 localhost\n"
	for _, h := range hosts {
		names += fmt.Sprintln(h.ip(), h.name)
	}
	// Some servers look up their peers' names. They get only our names, and no name server.
	for name, text := range map[string]string{"hosts": names, "resolv.conf": "nameserver 127.0.0.1\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			return err
		}
		if err := syscall.Mount(filepath.Join(dir, name), "/etc/"+name, "", syscall.MS_BIND, ""); err != nil {
			return fmt.Errorf("replace /etc/%s: %w", name, err)
		}
	}
	err := feed(fmt.Sprintf(`
		mount -t proc proc /proc
		mkdir -p /run/netns
		mount -t tmpfs tmpfs /run/netns
		ip link set lo up
		ip link add name bridge0 address 02:00:00:00:01:00 up type bridge
		ip addr add %s/24 dev bridge0`, host{number: bridgeNumber}.ip()), "sh", "-e")
	if err != nil {
		return err
	}
	for _, h := range hosts {
		if err := errors.Join(os.Mkdir(h.dir, 0o755), h.powerOn()); err != nil {
			return err
		}
	}
	return nil
}

// powerOn creates the host. With one segment per packet, a rule for packet loss drops single segments.
func (h host) powerOn() error {
	return feed(fmt.Sprintf(`
		ip netns add %[1]s
		ip link add name %[1]s type veth peer name eth0 address 02:00:00:00:00:%02[2]x netns %[1]s
		ip link set dev %[1]s master bridge0 up
		ip -n %[1]s addr add %[3]s/24 dev eth0
		ip -n %[1]s link set eth0 gso_max_segs 1 up
		ip -n %[1]s link set lo up`, h.name, h.number, h.ip()), "sh", "-e")
}

// powerOff removes the host and kills its processes. The link goes first, so that no peer sees a
// connection close.
func (h host) powerOff() error {
	if err := feed("", "ip", "link", "del", "dev", h.name); err != nil {
		return err
	}
	err := await("the processes of "+h.name+" to exit", time.Minute, func() bool {
		pids, err := exec.Command("ip", "netns", "pids", h.name).Output()
		for _, word := range strings.Fields(string(pids)) {
			if pid, err := strconv.Atoi(word); err == nil {
				_ = syscall.Kill(pid, syscall.SIGKILL) // it may have exited
			}
		}
		return err == nil && len(pids) == 0
	})
	return errors.Join(err, feed("", "ip", "netns", "del", h.name))
}

// start runs a program on the host, in the background. Its messages go to the host's log.
func (h host) start(args ...string) error { return h.startWithOutput(nil, args...) }

// startWithOutput is like start, but sends the standard output to stdout unless that is nil.
func (h host) startWithOutput(stdout *os.File, args ...string) error {
	messages, err := os.OpenFile(h.dir+".log", os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer messages.Close()
	cmd := h.command(args...)
	cmd.Stdout, cmd.Stderr = messages, messages
	if stdout != nil {
		cmd.Stdout = stdout
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	go cmd.Wait()
	return nil
}

// run runs a program on the host, and waits for it.
func (h host) run(args ...string) error {
	if out, err := h.command(append([]string{"timeout", "120"}, args...)...).CombinedOutput(); err != nil {
		return fmt.Errorf("%v on %s: %w: %s", args, h, err, out)
	}
	return nil
}

func (h host) command(args ...string) *exec.Cmd {
	cmd := exec.Command("ip", append([]string{"netns", "exec", h.name}, args...)...)
	cmd.Dir, cmd.Env = h.dir, []string{"PATH=" + os.Getenv("PATH"), "HOME=" + h.dir}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return cmd
}

// createFile writes a file of the host, unless it exists: Redis keeps state in its configuration.
func (h host) createFile(name, text string) error {
	path := filepath.Join(h.dir, name)
	if _, err := os.Stat(path); err == nil {
		return nil
	}
	return os.WriteFile(path, []byte(text), 0o644)
}

// setRules replaces the nftables rules for packets between hosts.
func setRules(rules string) error {
	return feed("flush ruleset\ntable bridge faults { chain forward { type filter hook forward priority 0;\n"+rules+"}\n}\n", "nft", "-f", "-")
}

// drop returns the rules that drop all packets in one direction.
func drop(from, to []host) string {
	var rules strings.Builder
	for _, a := range from {
		for _, b := range to {
			fmt.Fprintf(&rules, "ip saddr %s ip daddr %s drop\n", a.ip(), b.ip())
		}
	}
	return rules.String()
}

// cut returns the rules that drop all packets in both directions.
func cut(a, b []host) string { return drop(a, b) + drop(b, a) }

// feed runs a program with the given input.
func feed(input string, args ...string) error {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdin = strings.NewReader(input)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%v: %w: %s", args, err, out)
	}
	return nil
}
