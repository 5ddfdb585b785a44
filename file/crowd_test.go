package file_test

import (
	"fmt"
	"os"
	"sync"
	"syscall"
	"testing"

	"github.com/pawlock/pawl/file"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
)

func TestALongQueueKeepsItsOrderInASmallRecord(t *testing.T) {
	t.Parallel()
	dir := inMemory(t)
	storetest.LongQueue(t, open(t, dir), open(t, dir))
}

func TestGrantsShareAFlushAndItsFailure(t *testing.T) {
	const readers = 50
	b := newMachine("boot").open(t, inMemory(t))
	var all sync.WaitGroup
	flushes := 0
	file.OnFlush(b, func(*os.File) error {
		if flushes++; flushes > 1 {
			return syscall.EIO
		}
		for i := range readers {
			all.Go(func() {
				_, err := b.Acquire(t.Context(), reader(fmt.Sprint(i)))
				wantErr(t, "a grant that is not on disk", err, syscall.EIO)
			})
		}
		polltest.Until(t, "all readers wait", func() bool { return file.Pending(b, "k") == readers })
		return nil
	})
	acquire(t, b, reader("first"))
	all.Wait()
	if flushes != 2 {
		t.Errorf("got %d flushes, want one for the first reader and one for the others", flushes)
	}
}
