package doctor

import "github.com/pawlock/pawl/driver"

// A Chooser is a backend that may need longer to choose its server than any request may take.
type Chooser struct {
	driver.Backend
	// Choose makes the first connection. It leaves an error to the first request, and ends with Close.
	Choose func()
}

// ConnectAhead lets b choose its server, and closes the channel after that. If b is no
// [Chooser], the channel is closed already.
func ConnectAhead(b driver.Backend) <-chan struct{} {
	done := make(chan struct{})
	if c, ok := b.(*Chooser); ok {
		go func() {
			defer close(done)
			c.Choose()
		}()
	} else {
		close(done)
	}
	return done
}
