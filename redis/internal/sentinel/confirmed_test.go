package sentinel

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/redis/internal/hosts"
)

// The old master grants, and the library moves on before the caller gets that response.
func TestEvidenceForOneMasterDoesNotCountForAnother(t *testing.T) {
	const old, next = replicaA, theMaster
	for _, test := range []struct {
		name      string
		responses [][]string // the servers that respond during each copy of the request
		second    error
		want      error
	}{
		{"one master", [][]string{{next}}, nil, nil},
		{"the second copy succeeds", [][]string{{old, next}, {next}}, nil, nil},
		{"the successor lacks the lock", [][]string{{old, next}, {next}}, driver.ErrLost, driver.ErrLost},
		{"the successor refuses", [][]string{{old, next}, {next}}, driver.ErrRefused, errMoved},
		{"both keep responding", [][]string{{old, next}, {next, old}}, nil, errMoved},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := &Follower{listed: new(hosts.Listed)}
				b := Confirmed{witness: newWitness(f, nil)}
				b.witness.evidence.confirm(old, time.Now())
				b.witness.evidence.confirm(next, time.Now())
				copies := 0
				_, err := b.grant(t.Context(), driver.Claim{}, func(context.Context, driver.Claim) (driver.Grant, error) {
					for _, server := range test.responses[copies] {
						f.responders.noteRead(server)
					}
					if copies++; copies == 2 {
						return driver.Grant{}, test.second
					}
					return driver.Grant{}, nil
				})
				if !errors.Is(err, test.want) || copies != len(test.responses) {
					t.Errorf("got %v after %d copies, want %v after %d", err, copies, test.want, len(test.responses))
				}
			})
		})
	}
}
