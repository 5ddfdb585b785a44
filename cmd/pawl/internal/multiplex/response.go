package multiplex

import (
	"net/http"
	"time"
)

// A response records the status and the body that a handler writes.
type response struct {
	header http.Header
	status int
	body   []byte
}

// Header implements http.ResponseWriter. The client gets no headers.
func (r *response) Header() http.Header { return r.header }

// WriteHeader implements http.ResponseWriter.
func (r *response) WriteHeader(status int) { r.status = status }

// Write implements http.ResponseWriter.
func (r *response) Write(b []byte) (int, error) {
	r.body = append(r.body, b...)
	return len(b), nil
}

// SetReadDeadline does nothing, because the request is in memory. Without this method,
// http.ResponseController would allocate an error for each call.
func (*response) SetReadDeadline(time.Time) error { return nil }

// SetWriteDeadline does nothing, like SetReadDeadline.
func (*response) SetWriteDeadline(time.Time) error { return nil }
