package file_test

import (
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/faulttest"
	"github.com/pawlock/pawl/internal/testserver"
)

func TestEveryFaultAtEveryRequest(t *testing.T) {
	if testing.Short() {
		t.Skip("many plays wait for the timeout of a request")
	}
	t.Parallel()
	testserver.Needs(t, testserver.NoRaceDetector)
	dir := inMemory(t)
	faulttest.Run(t, 48, func(t *testing.T, in *faulttest.Injector) driver.Backend {
		return faulttest.InProcess(open(t, dir), in)
	})
}
