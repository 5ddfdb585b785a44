package main

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestACommandKeepsFewConnectionsToACluster(t *testing.T) {
	t.Parallel()
	master := testserver.StartCluster(t, testserver.ClusterOptions{Masters: 1, Steady: true}).Nodes[0]
	for poolSize, limit := range map[string]int{"": 4, "2": 2} {
		name := fmt.Sprint("pool", limit)
		url := "redis+cluster://" + master.Addr + "?dial_timeout=1m&read_timeout=1m&client_name=" + name
		if poolSize != "" {
			url += "&pool_size=" + poolSize
		}
		s, err := choiceOf(url).openStore()
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		if got := s.target.Get("pool_size"); got != poolSize {
			t.Errorf("%s: got pool_size=%s in the store's URL, want it unchanged", url, got)
		}
		master.Do("CLIENT", "PAUSE", 200, "WRITE") // makes the requests overlap
		var requests sync.WaitGroup
		for i := range 16 {
			requests.Go(func() {
				if _, err := s.Inspect(t.Context(), fmt.Sprint(i), driver.Query{AllowStale: true}); err != nil {
					t.Error(err)
				}
			})
		}
		requests.Wait()
		got := 0
		for client := range strings.Lines(fmt.Sprint(master.Do("CLIENT", "LIST"))) {
			if strings.Contains(client, " name="+name) && strings.Contains(client, " cmd=eval") {
				got++
			}
		}
		if got == 0 || got > limit {
			t.Errorf("%s: got %d connections, want 1 to %d", url, got, limit)
		}
	}
}
