package file

import (
	"encoding/binary"
	"os"
	"slices"
	"sync"
	"syscall"
)

// A watcher reports changes to files, using inotify. It opens one inotify instance on first use, and
// keeps it until the backend is closed, because closing one takes the kernel about 10 ms.
type watcher struct {
	mu     sync.Mutex
	file   *os.File // guarded by mu, like all fields below
	fd     int
	closed bool
	done   chan struct{} // closed when the goroutine that reads file has exited
	subs   map[int32][]chan struct{}
}

// watch returns a channel that receives a value whenever the file at path may have changed. Call stop
// to stop watching. If inotify is unavailable, the channel is nil.
func (w *watcher) watch(path string) (changed <-chan struct{}, stop func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return unwatched(path)
	}
	if w.file == nil && !w.start() {
		return unwatched(path)
	}
	// IN_ATTRIB also reports the file's removal, because that changes its link count.
	id, err := syscall.InotifyAddWatch(w.fd, path, syscall.IN_MODIFY|syscall.IN_ATTRIB|syscall.IN_MOVE_SELF)
	if err != nil {
		return unwatched(path)
	}
	wd, c := int32(id), make(chan struct{}, 1)
	w.subs[wd] = append(w.subs[wd], c)
	return c, func() { w.stop(wd, c) }
}

// start opens the inotify instance, and reports whether it succeeded. The caller must hold mu.
func (w *watcher) start() bool {
	fd, err := syscall.InotifyInit1(syscall.IN_CLOEXEC | syscall.IN_NONBLOCK)
	if err != nil {
		return false // typically, the user has reached the limit on inotify instances
	}
	w.fd, w.file = fd, os.NewFile(uintptr(fd), "inotify")
	w.done, w.subs = make(chan struct{}), make(map[int32][]chan struct{})
	go w.read(w.file, w.done)
	return true
}

func (w *watcher) stop(wd int32, c chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.subs[wd] = slices.DeleteFunc(w.subs[wd], func(other chan struct{}) bool { return other == c })
	if len(w.subs[wd]) == 0 {
		delete(w.subs, wd)
		if !w.closed { // after close, the descriptor number may have been reused for another file
			_, _ = syscall.InotifyRmWatch(w.fd, uint32(wd)) // fails if the file has already been removed, which is harmless
		}
	}
}

// close waits for the goroutine to end. Those who still watch continue to poll.
func (w *watcher) close() error {
	w.mu.Lock()
	w.closed = true
	f := w.file
	w.file = nil
	w.mu.Unlock()
	if f == nil {
		return nil
	}
	err := f.Close()
	<-w.done // wait for the reading goroutine to exit
	return err
}

// read forwards the inotify events from f to the subscribers, until f is closed.
func (w *watcher) read(f *os.File, done chan struct{}) {
	defer close(done)
	buf := make([]byte, 64*(syscall.SizeofInotifyEvent+syscall.NAME_MAX+1))
	for {
		n, err := f.Read(buf)
		if err != nil {
			return
		}
		w.mu.Lock()
		for b := buf[:n]; len(b) >= syscall.SizeofInotifyEvent; {
			wd := int32(binary.NativeEndian.Uint32(b))
			w.notify(wd)
			b = b[syscall.SizeofInotifyEvent+binary.NativeEndian.Uint32(b[12:]):]
		}
		w.mu.Unlock()
	}
}

// notify wakes those who watch wd, or all of them if events were lost. It is called with mu
// held.
func (w *watcher) notify(wd int32) {
	for id, subs := range w.subs {
		if id != wd && wd >= 0 {
			continue
		}
		for _, c := range subs {
			select {
			case c <- struct{}{}:
			default: // the subscriber already has a pending notification
			}
		}
	}
}
