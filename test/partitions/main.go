//go:build linux

// Command partitions runs pawl's clients and a store's servers on separate hosts, and breaks the
// network between them. Run it as root, with make partitions:
//
//	make partitions                                  # every store and every fault
//	make partitions STORES='etcd nats' SEED=7
//	make partitions STORES=sentinel FAULTS='leader-from-peers split'
//
// The hosts are network namespaces on a bridge. They exist only inside the network, mount and PID
// namespaces of one run, which have no route out. The kernel removes all of them when the run
// ends, even if it is killed.
//
// The seed chooses the order, the victims and the lengths of the faults in faults.go. A run fails if
//   - two holds overlap, or a token goes backwards;
//   - a key that only one caller uses is reported as held;
//   - a client that reaches a healthy majority gets no lock for nine tenths of a long fault;
//   - a client gets no lock after a fault has ended.
//
// The store sentinel-control has no quarantine. Its run passes only if it finds an overlap.
// A failed run keeps its directory, with the journal and each host's log.
package main

import (
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
)

func main() {
	log.SetFlags(0)
	log.SetPrefix("partitions: ")
	var o options
	flag.Uint64Var(&o.seed, "seed", 1, "chooses the order, the victims and the lengths of the faults")
	faultNames := flag.String("faults", "", "the faults to inject, in order, instead of all")
	flag.StringVar(&o.programs, "programs", "", "the `directory` with the clients, as .ci/partitions builds them")
	flag.StringVar(&o.dir, "isolated", "", "internal: this process has its own namespaces, and keeps its files in this `directory`")
	parallel := flag.Int("parallel", 2, "how many stores run concurrently")
	flag.Parse()

	chosen, err := choose("store", stores(), flag.Args())
	if err != nil {
		log.Fatal(err)
	}
	if o.faults, err = choose("fault", faults(), strings.Fields(*faultNames)); err != nil {
		log.Fatal(err)
	}
	if len(chosen) == 0 {
		chosen = stores()
	}
	if o.dir != "" {
		if err := runStore(chosen[0], o); err != nil {
			log.Fatal(err)
		}
		return
	}
	if !runAll(chosen, max(1, *parallel)) {
		os.Exit(1)
	}
}

// options are the settings of one store's run.
type options struct {
	seed     uint64
	faults   []fault // empty for all that apply to the store
	programs string
	dir      string
}

// choose returns the items with the given names.
func choose[T fmt.Stringer](noun string, all []T, names []string) ([]T, error) {
	var chosen []T
	for _, name := range names {
		i := slices.IndexFunc(all, func(item T) bool { return item.String() == name })
		if i < 0 {
			return nil, fmt.Errorf("there is no %s %q: choose from %v", noun, name, all)
		}
		chosen = append(chosen, all[i])
	}
	return chosen, nil
}

// runAll runs each store in its own process, and reports whether all have passed.
func runAll(chosen []store, parallel int) bool {
	var failed atomic.Int64
	var runs sync.WaitGroup
	slots := make(chan struct{}, parallel)
	for _, s := range chosen {
		slots <- struct{}{}
		runs.Go(func() {
			defer func() { <-slots }()
			if err := runIsolated(s); err != nil {
				log.Printf("%s FAILED: %v", s, err)
				failed.Add(1)
			}
		})
	}
	runs.Wait()
	fmt.Printf("%d passed, %d failed\n", int64(len(chosen))-failed.Load(), failed.Load())
	return failed.Load() == 0
}

// runIsolated starts this program again for one store, as the first process of new namespaces.
// When that process exits, the kernel kills its servers and clients, and removes their hosts.
func runIsolated(s store) error {
	dir, err := os.MkdirTemp("", "pawl-partitions-"+s.name+"-")
	if err != nil {
		return err
	}
	if err := os.Chmod(dir, 0o755); err != nil { // PostgreSQL runs as another user
		return err
	}
	flags := os.Args[1 : len(os.Args)-flag.NArg()]
	cmd := exec.Command("/proc/self/exe", slices.Concat([]string{"-isolated", dir}, flags, []string{s.name})...)
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:   syscall.CLONE_NEWNET | syscall.CLONE_NEWPID | syscall.CLONE_NEWIPC,
		Unshareflags: syscall.CLONE_NEWNS, // unlike Cloneflags, this also makes all mounts private
		Pdeathsig:    syscall.SIGKILL,
	}
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%w; its files are in %s", err, dir)
	}
	return os.RemoveAll(dir)
}
