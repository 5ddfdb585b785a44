package clients

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// No greenlet runs during a C call or a busy loop. Renewals must continue anyway, over TLS too, and
// must restart a private server that was killed.
func TestRenewalsGoOnBesideGreenThreads(t *testing.T) {
	t.Parallel()
	redis, certs := testserver.SharedRedis(t), testserver.NewCertificates(t)
	store := "redis://" + redis.Addr
	url := start(t, store, "--tls-cert", certs.ServerCert, "--tls-key", certs.ServerKey).URL
	for _, library := range []string{"gevent", "eventlet"} {
		t.Run(library, func(t *testing.T) {
			t.Parallel()
			requireModule(t, library)
			l, key := newLauncher(t), testserver.Unique()
			s := startScript(t, python(t, debian, "green.py", library, store, l.path, url, certs.CA, key))
			s.await("in a call of C")
			l.kill()
			awaitRenewal(t, redis, short, key+"/private", key+"/shared")
			s.proceed()
			s.await("in a busy loop")
			awaitRenewal(t, redis, short, key+"/private", key+"/shared")
			if err := os.WriteFile(l.path+".enough", nil, 0o600); err != nil {
				t.Fatal(err)
			}
			s.await("3 turns")
			s.await("told: True True")
			s.await(key + "/lost' is lost")
			s.await("observed a renewal in a greenlet: True")
			s.await("observed a loss in a greenlet: True")
			s.succeeds()
		})
	}
}

// Two native threads each have a client and a crowd of greenlets.
func TestGreenletsQueueWhileThreadsAreNotPatched(t *testing.T) {
	t.Parallel()
	for _, library := range []string{"gevent", "eventlet"} {
		t.Run(library, func(t *testing.T) {
			t.Parallel()
			requireModule(t, library)
			s := startScript(t, python(t, debian, "green_crowd.py", library, "redis://"+testserver.SharedRedis(t).Addr, testserver.Unique()))
			s.await("40 turns")
			s.succeeds()
		})
	}
}

func TestNoNativeThreadTouchesAMetricBesideGreenThreads(t *testing.T) {
	t.Parallel()
	for _, library := range []string{"gevent", "eventlet"} {
		t.Run(library, func(t *testing.T) {
			t.Parallel()
			requireModule(t, library)
			withPrometheus := filepath.Join(testserver.Conda(t, "python-metrics", "python"), "../../lib/python3.11/site-packages")
			output(t, python(t, debian, "green_metrics.py", library, start(t, "mem://").URL, withPrometheus))
		})
	}
}

func TestEveryMemberOfALeaseWorksBesideGreenThreads(t *testing.T) {
	t.Parallel()
	for _, library := range []string{"gevent", "eventlet"} {
		t.Run(library, func(t *testing.T) {
			t.Parallel()
			requireModule(t, library)
			output(t, python(t, debian, "green_lease.py", library, start(t, "mem://").URL))
		})
	}
}

func TestAGreenletWaitsForALostBlock(t *testing.T) {
	t.Parallel()
	for _, library := range []string{"gevent", "eventlet"} {
		t.Run(library, func(t *testing.T) {
			t.Parallel()
			requireModule(t, library)
			output(t, python(t, debian, "green_rivals.py", library, start(t, "mem://").URL))
		})
	}
}
