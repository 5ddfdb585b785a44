// This program asks the leader of examples/leader to step down, once a standby is queued.
package main

import (
	"context"
	"log"
	"os"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/kubernetes/kubeconfig"
	"github.com/pawlock/pawl/storeurl"
)

func main() {
	backend, err := storeurl.Open(os.Getenv("PAWL_URL"), kubeconfig.Opener())
	if err != nil {
		log.Fatal(err)
	}
	defer backend.Close()
	asker, err := pawl.New(backend, nil)
	if err != nil {
		log.Fatal(err)
	}
	defer asker.Close()
	state, err := asker.Inspect(context.Background(), "worker")
	if err != nil || state.Waiting == 0 {
		log.Fatal("no standby: ", err)
	}
	if err := asker.AskRelease(context.Background(), "worker", "test"); err != nil {
		log.Fatal(err)
	}
}
