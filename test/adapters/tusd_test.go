package adapters_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tus/tusd/v2/pkg/filestore"
	"github.com/tus/tusd/v2/pkg/handler"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/adapters/tusdlock"
	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// A browser sends half of a file to one server, and loses its connection without the
// server noticing. Then it sends the rest to another server.
func TestAnUploadGoesOnInASecondRequest(t *testing.T) {
	dir, replicas := t.TempDir(), startReplicas(t)
	first, second := serveUploads(t, dir, replicas[0]), serveUploads(t, dir, replicas[1])
	created := request(t, "POST", first, nil, "Upload-Length", "10")
	id := path.Base(created.Header.Get("Location"))

	stalled, interrupted := sendHalf(t, first+id, filepath.Join(dir, id))
	if got := request(t, "HEAD", second+id, nil).Header.Get("Upload-Offset"); got != "5" {
		t.Errorf("the second server has %q bytes of the upload, want 5", got)
	}
	if got := receive(t, interrupted, "the end of the first request"); !strings.Contains(got, "ERR_UPLOAD_INTERRUPTED") {
		t.Errorf("the first request got %q, want ERR_UPLOAD_INTERRUPTED", got)
	}
	stalled.Close()
	rest := request(t, "PATCH", second+id, strings.NewReader("56789"), "Upload-Offset", "5")
	if rest.StatusCode != http.StatusNoContent {
		t.Errorf("the rest of the upload got %s, want 204", rest.Status)
	}
	if got, err := os.ReadFile(filepath.Join(dir, id)); string(got) != "0123456789" || err != nil {
		t.Errorf("got the file %q (%v), want 0123456789", got, err)
	}
}

func TestAnUploadEndsWithItsLock(t *testing.T) {
	dir, replicas := t.TempDir(), startReplicas(t)
	server := serveUploads(t, dir, replicas[0])
	id := path.Base(request(t, "POST", server, nil, "Upload-Length", "10").Header.Get("Location"))
	_, interrupted := sendHalf(t, server+id, filepath.Join(dir, id))
	replicas[1].takeAway(t, "tusd/"+id)
	if got := receive(t, interrupted, "the end of the request"); !strings.Contains(got, "ERR_UPLOAD_INTERRUPTED") {
		t.Errorf("the request got %q, want ERR_UPLOAD_INTERRUPTED", got)
	}
}

// Two requests wait for the same upload. When the first gets the lock, the second must ask this new
// holder to release it, because its earlier release request went to the previous holder.
func TestEachHolderOfAnUploadIsAskedForIt(t *testing.T) {
	replicas := startReplicas(t)
	type holder struct {
		handler.Lock
		asked chan struct{}
	}
	held := make(chan holder, len(replicas))
	lock := func(r *replica) {
		l, err := tusdlock.New(r.Client).NewLock("upload")
		h := holder{l, make(chan struct{}, 1)}
		if err == nil {
			err = l.Lock(t.Context(), func() { h.asked <- struct{}{} })
		}
		if err != nil {
			t.Error(err)
		}
		held <- h
	}
	lock(replicas[0])
	go lock(replicas[1])
	go lock(replicas[2])
	for i := range replicas {
		h := receive(t, held, "the lock")
		if i < 2 {
			receive(t, h.asked, "a request for the lock")
		}
		if err := h.Unlock(); err != nil {
			t.Error(err)
		}
	}
}

func TestAWaitForAnUploadTimesOut(t *testing.T) {
	replicas := startReplicas(t)
	first, _ := tusdlock.New(replicas[0].Client).NewLock("upload")
	if err := first.Lock(t.Context(), func() {}); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	failed := make(chan error)
	second, _ := tusdlock.New(replicas[1].Client).NewLock("upload")
	go func() { failed <- second.Lock(ctx, func() {}) }()
	polltest.Until(t, "the second request", func() bool {
		state, err := replicas[2].Inspect(t.Context(), "tusd/upload")
		return err == nil && state.Waiting == 1
	})
	cancel()
	if err := receive(t, failed, "the timeout"); !errors.Is(err, handler.ErrLockTimeout) {
		t.Errorf("got %v, want ErrLockTimeout", err)
	}
	replicas[2].takeAway(t, "tusd/upload")
	if err := first.Unlock(); !errors.Is(err, pawl.ErrLost) {
		t.Errorf("Unlock of a lost lock: got %v, want ErrLost", err)
	}
}

// serveUploads starts a server for uploads to dir, and returns its URL.
func serveUploads(t *testing.T, dir string, r *replica) string {
	t.Helper()
	composer := handler.NewStoreComposer()
	filestore.New(dir).UseIn(composer)
	tusdlock.New(r.Client).UseIn(composer)
	h, err := handler.NewHandler(handler.Config{BasePath: "/files/", StoreComposer: composer})
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(http.StripPrefix("/files/", h))
	t.Cleanup(server.Close)
	return server.URL + "/files/"
}

// sendHalf sends 5 of an upload's 10 bytes, and then stalls until body is closed. It returns when the
// server has written those bytes to file. The channel ended receives the response body.
func sendHalf(t *testing.T, url, file string) (body io.Closer, ended <-chan string) {
	t.Helper()
	read, write := io.Pipe()
	t.Cleanup(func() { write.Close() })
	response := make(chan string, 1)
	go func() {
		text, _ := io.ReadAll(request(t, "PATCH", url, read, "Upload-Offset", "0").Body)
		response <- string(text)
	}()
	if _, err := write.Write([]byte("01234")); err != nil {
		t.Fatal(err)
	}
	polltest.Until(t, "half of the upload", func() bool {
		info, err := os.Stat(file)
		return err == nil && info.Size() == 5
	})
	return write, response
}

// request sends a tus protocol request.
func request(t *testing.T, method, url string, body io.Reader, header ...string) *http.Response {
	r, err := http.NewRequestWithContext(t.Context(), method, url, body)
	if err != nil {
		t.Error(err)
		return new(http.Response)
	}
	r.Header.Set("Tus-Resumable", "1.0.0")
	r.Header.Set("Content-Type", "application/offset+octet-stream")
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Error(err)
		return &http.Response{Body: http.NoBody}
	}
	t.Cleanup(func() { response.Body.Close() })
	return response
}
