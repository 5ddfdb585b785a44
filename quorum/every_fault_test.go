package quorum_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/faulttest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/quorum"
)

// With all three nodes up, the majority masks a fault at one node. With one node down, every fault
// affects the outcome.
func TestEveryFaultAtEveryRequest(t *testing.T) {
	if testing.Short() {
		t.Skip("make test-all runs it: it takes long")
	}
	testserver.Needs(t, testserver.NoRaceDetector)
	for down := range 2 {
		t.Run(fmt.Sprint(down, "-down"), func(t *testing.T) {
			faulttest.RunVirtual(t, func(*testing.T) faulttest.Connect {
				servers := []*server{newServer("a"), newServer("b"), newServer("c")}
				if down > 0 {
					servers[2].set(away)
				}
				return func(t *testing.T, in *faulttest.Injector) driver.Backend {
					var nodes []quorum.Node
					for i, s := range servers {
						b := memory.New(s.store)
						if i < len(servers)-down {
							b = faulttest.InProcess(b, in)
						} else {
							b = &line{Backend: b, server: s}
						}
						nodes = append(nodes, quorum.Node{Name: s.name, Backend: b})
					}
					b, err := quorum.New(nodes, &quorum.Options{MaxTTL: time.Hour})
					if err != nil {
						t.Fatal(err)
					}
					return b
				}
			})
		})
	}
}
