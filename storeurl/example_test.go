package storeurl_test

import (
	"fmt"

	"github.com/pawlock/pawl/file"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/storeurl"
)

func ExampleOpen() {
	backend, err := storeurl.Open("mem://", file.Opener(), memory.Opener())
	if err != nil {
		panic(err)
	}
	defer backend.Close()
	fmt.Println(backend.Traits().Name)
	// Output: memory
}
