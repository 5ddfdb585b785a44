package certmagiclock_test

import (
	"context"
	"fmt"
	"log"

	"github.com/caddyserver/certmagic"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/adapters/certmagiclock"
	"github.com/pawlock/pawl/memory"
)

func Example() {
	client, err := pawl.New(memory.New(nil), nil) // in production: Redis, or another store that all servers share
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	shared := &certmagic.FileStorage{Path: "/mnt/shared/certs"} // any storage that all machines share
	certmagic.Default.Storage = certmagiclock.New(shared, client)

	ctx := context.Background()
	if err := certmagic.Default.Storage.Lock(ctx, "issue_cert_example.com"); err != nil { // as certmagic does it
		log.Fatal(err)
	}
	state, err := client.Inspect(ctx, "certmagic/issue_cert_example.com")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("holders:", len(state.Holders))
	// Output: holders: 1
}
