package tusdlock_test

import (
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"os"

	"github.com/tus/tusd/v2/pkg/filestore"
	"github.com/tus/tusd/v2/pkg/handler"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/adapters/tusdlock"
	"github.com/pawlock/pawl/memory"
)

func Example() {
	client, err := pawl.New(memory.New(nil), nil) // in production: Redis, or another store that all servers share
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	dir, err := os.MkdirTemp("", "uploads")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	store := filestore.New(dir)

	composer := handler.NewStoreComposer()
	store.UseIn(composer) // all servers must share this store
	tusdlock.New(client).UseIn(composer)
	h, err := handler.NewHandler(handler.Config{BasePath: "/files/", StoreComposer: composer})
	if err != nil {
		log.Fatal(err)
	}

	r := httptest.NewRequest(http.MethodPost, "/", nil)
	r.Header.Set("Tus-Resumable", "1.0.0")
	r.Header.Set("Upload-Length", "10")
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	fmt.Println(w.Code)
	// Output: 201
}
