package s3

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/internal/s3api"
)

const (
	writers = 8
	races   = 6

	// raceTime limits the test's duration, because some servers take a second per writer. Once it has
	// passed, no further race starts, except that the first two races always run.
	raceTime = 10 * doctor.Patience
)

// race checks that conditional writes are atomic: of several concurrent writes with the same
// condition, exactly one must succeed. The first race creates the object, and the later ones replace
// it.
func (e *exam) race(ctx context.Context) {
	name := s3api.Probes + "race-" + rand.Text()
	defer e.bucket.Delete(ctx, name)                     // most users may not delete objects, but a leftover object is harmless
	atOnce(func(int) { _, _ = e.bucket.Get(ctx, name) }) // open a connection per writer first, so that the writes start together
	began, old, header, done := time.Now(), "", "If-None-Match", 0
	for ; done < races && (done < 2 || time.Since(began) < raceTime); done++ {
		tags, errs := make([]string, writers), make([]error, writers)
		atOnce(func(i int) {
			o, err := e.bucket.Put(ctx, name, old, fmt.Appendf(nil, `{"race":%d,"writer":%d}`, done, i))
			tags[i], errs[i] = o.ETag, err
		})
		winners := slices.DeleteFunc(tags, func(tag string) bool { return tag == "" })
		switch err := cmp.Or(errs...); {
		case len(winners) > 1:
			e.Found(s3Race, doctor.Fail, "", "don't store locks on this server", "%d of %d writers with the same %s succeeded, so two clients can acquire the same lock", len(winners), writers, header)
			return
		case err != nil:
			e.Found(s3Race, doctor.Unknown, "", "", "the outcome of a write is unknown: %v", err)
			return
		}
		o, err := e.bucket.Get(ctx, name)
		switch {
		case err != nil:
			e.Found(s3Race, doctor.Unknown, "", "", "the result can't be read: %v", err)
			return
		case len(winners) == 0: // possible if a proxy retried the winning write, and returned the retry's failure
			e.Found(s3Race, doctor.Unknown, "", "", "none of the %d writers got a success response", writers)
			return
		case o.ETag != winners[0]:
			e.Found(s3Race, doctor.Fail, "", "don't store locks on this server", "after a race with %s, the stored object is not the one that the winner wrote", header)
			return
		}
		old, header = o.ETag, "If-Match"
	}
	e.Found(s3Race, doctor.Pass, "", "", "in each of %d races, exactly one of %d writers succeeded", done, writers)
}

// atOnce calls f concurrently for each writer, and waits for all calls to return.
func atOnce(f func(writer int)) {
	var all sync.WaitGroup
	start := make(chan struct{})
	for i := range writers {
		all.Go(func() {
			<-start
			f(i)
		})
	}
	close(start)
	all.Wait()
}
