package etcd

import (
	"time"

	"github.com/pawlock/pawl/driver"
)

// Patient makes b wait for each answer, and send no copy, even if the server stalls.
func Patient(b driver.Backend) driver.Backend {
	b.(*backend).share, b.(*backend).tidyTime = never, time.Hour
	return b
}
