package multiplex

import (
	"bytes"
	"net"
	"runtime"
	"strconv"
	"sync"
	"time"
)

// maxUnsent is how many bytes of responses may queue before the connection takes no more requests.
const maxUnsent = 1 << 20

// A writer sends the responses of a connection. Those that are ready together share a write.
type writer struct {
	conn net.Conn

	mu      sync.Mutex
	room    sync.Cond     // signalled when unsent is emptied
	unsent  []byte        // guarded by mu
	writing bool          // guarded by mu; a call of send will write all of unsent
	timeout time.Duration // guarded by mu; 0 for none, because a paused client reads on later

	// These belong to the call of send that is writing.
	batch  []byte
	failed bool
}

func newWriter(conn net.Conn) *writer {
	w := &writer{conn: conn}
	w.room.L = &w.mu
	return w
}

// send queues a response, and writes the queue unless another call is doing so. If more responses
// are expected, it first lets their handlers run.
func (w *writer) send(id uint64, status int, body []byte, expectMore bool) {
	w.mu.Lock()
	w.unsent = appendResponse(w.unsent, id, status, body)
	busy := w.writing
	w.writing = true
	w.mu.Unlock()
	if busy {
		return
	}
	if expectMore {
		runtime.Gosched()
	}
	for w.takeBatch() {
		// A failed write may have sent half a line, so nothing must follow it. The connection
		// stays open, because the last releases of a client that has exited may still be unread.
		if !w.failed {
			_, err := w.conn.Write(w.batch)
			w.failed = err != nil
		}
	}
}

// takeBatch moves the queue to batch, and reports whether there is anything to write.
func (w *writer) takeBatch() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.batch, w.unsent = w.unsent, w.batch[:0]
	w.writing = len(w.batch) > 0
	w.room.Signal()
	if w.timeout > 0 {
		_ = w.conn.SetWriteDeadline(time.Now().Add(w.timeout))
	}
	return w.writing
}

// awaitRoom waits while the client is too far behind with reading.
func (w *writer) awaitRoom() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.unsent) > maxUnsent {
		w.room.Wait()
	}
}

// setTimeout limits the current write and each later one.
func (w *writer) setTimeout(d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timeout = d
	_ = w.conn.SetWriteDeadline(time.Now().Add(d))
}

// appendResponse appends exactly one line. It drops the line breaks of body, which JSON has
// only as white space.
func appendResponse(b []byte, id uint64, status int, body []byte) []byte {
	b = append(strconv.AppendUint(b, id, 10), ' ')
	b = append(strconv.AppendInt(b, int64(status), 10), ' ')
	for part := range bytes.SplitSeq(body, []byte("\n")) {
		b = append(b, part...)
	}
	return append(b, '\n')
}
