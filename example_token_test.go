package pawl_test

import (
	"context"
	"fmt"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/memory"
)

func ExampleLock_Do_token() {
	ctx := context.Background()
	client, _ := pawl.New(memory.New(nil), nil)
	defer client.Close()
	pay := func(_ context.Context, token pawl.Token) error {
		fmt.Println("paying", token.Key)
		return nil
	}

	err := client.Mutex("invoice/42").Do(ctx, func(ctx context.Context, lease *pawl.Lease) error {
		return pay(ctx, lease.Token()) // ctx is cancelled if the lock is lost
	})
	fmt.Println(err)
	// Output:
	// paying invoice/42
	// <nil>
}
