package adapters_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"math/big"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/caddyserver/certmagic"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/adapters/certmagiclock"
	"github.com/pawlock/pawl/internal/testkit/lendtest"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

// lockName is certmagic's name for the lock on the certificate of example.com.
const lockName = "issue_cert_example.com"

func TestOneOfThreeServersOrdersACertificate(t *testing.T) {
	dir, replicas := t.TempDir(), startReplicas(t)
	ca := newAuthority(t)
	obtained := make(chan error)
	for _, r := range replicas {
		go func() { obtained <- obtain(t.Context(), r, dir, ca) }()
	}
	receive(t, ca.ordered, "an order")
	polltest.Until(t, "the other servers", func() bool {
		state, err := replicas[0].Inspect(t.Context(), "certmagic/"+lockName)
		return err == nil && state.Waiting == 2
	})
	close(ca.open)
	for range replicas {
		if err := receive(t, obtained, "the certificate"); err != nil {
			t.Error(err)
		}
	}
	if n := len(ca.ordered); n != 0 {
		t.Errorf("got %d more orders, want none", n)
	}
}

// childEnv passes the Redis server's address to the child process that gets killed.
const childEnv = "PAWL_TEST_CERTMAGIC_CHILD"

func TestAServerThatDiesFreesItsLock(t *testing.T) {
	ca := newAuthority(t)
	if addr := os.Getenv(childEnv); addr != "" {
		r := newReplica(t, addr, pawl.Options{TTL: time.Hour, Label: "dies"})
		t.Fatal(obtain(t.Context(), r, ".", ca)) // blocks, because the authority never responds
	}
	dir, r := t.TempDir(), startReplicas(t)[0]
	child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Dir, child.Env = dir, append(os.Environ(), childEnv+"="+r.addr)
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	defer child.Wait()
	defer child.Process.Kill()
	polltest.Until(t, "the order of the other process", func() bool {
		state, err := r.Inspect(t.Context(), "certmagic/"+lockName)
		return err == nil && len(state.Holders) == 1 && state.Holders[0].Label == "dies"
	})
	child.Process.Kill()
	child.Wait() // now its renewals have stopped
	storetest.Shorten(t, r.backend, "certmagic/"+lockName, "dies", 100*time.Millisecond)
	close(ca.open)
	if err := obtain(t.Context(), r, dir, ca); err != nil {
		t.Error(err)
	}
}

// certmagic retries for a month to get a certificate, and an attempt fails immediately if the lock
// can't be renewed. RenewLockLease must therefore reacquire a lost lock, or no later attempt would
// succeed.
func TestALostLockComesBackForTheNextAttempt(t *testing.T) {
	replicas := startReplicas(t)
	first, second := certmagiclock.New(nil, replicas[0].Client), certmagiclock.New(nil, replicas[1].Client)
	do := func(what string, err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}
	try := func(s *certmagiclock.Storage, want bool, when string) {
		t.Helper()
		if got, err := s.TryLock(t.Context(), lockName); got != want || err != nil {
			t.Fatalf("TryLock %s: got %t and %v, want %t", when, got, err, want)
		}
	}
	do("Lock", first.Lock(t.Context(), lockName))
	replicas[1].takeAway(t, "certmagic/"+lockName)
	receive(t, replicas[0].lost, "the loss")
	try(first, false, "before the Unlock of a lost lock in the same process")
	try(second, true, "after the loss")

	renewed := make(chan error)
	go func() { renewed <- first.RenewLockLease(t.Context(), lockName, time.Hour) }()
	polltest.Until(t, "the first server", func() bool {
		state, err := replicas[2].Inspect(t.Context(), "certmagic/"+lockName)
		return err == nil && state.Waiting == 1
	})
	do("Unlock", second.Unlock(t.Context(), lockName))
	do("RenewLockLease", receive(t, renewed, "the lock"))
	try(second, false, "after the lock came back")

	replicas[1].takeAway(t, "certmagic/"+lockName)
	receive(t, replicas[0].lost, "the loss")
	do("Unlock of a lost lock", first.Unlock(t.Context(), lockName))
	try(first, true, "after the Unlock")
}

// An authority is a fake certificate issuer that signs certificates locally.
type authority struct {
	key     *ecdsa.PrivateKey
	ordered chan struct{} // receives each order
	open    chan struct{} // orders block until it is closed
}

func newAuthority(t *testing.T) *authority {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return &authority{key, make(chan struct{}, 10), make(chan struct{})}
}

// IssuerKey implements certmagic.Issuer.
func (*authority) IssuerKey() string { return "test" }

// Issue implements certmagic.Issuer.
func (a *authority) Issue(ctx context.Context, csr *x509.CertificateRequest) (*certmagic.IssuedCertificate, error) {
	a.ordered <- struct{}{}
	select {
	case <-a.open:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	cert := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: csr.DNSNames, NotAfter: time.Now().Add(90 * 24 * time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, cert, cert, csr.PublicKey, a.key)
	return &certmagic.IssuedCertificate{Certificate: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})}, err
}

// obtain gets the certificate of example.com for a server that keeps its certificates in
// dir.
func obtain(ctx context.Context, r *replica, dir string, ca *authority) error {
	var config *certmagic.Config
	cache := certmagic.NewCache(certmagic.CacheOptions{
		GetConfigForCert: func(certmagic.Certificate) (*certmagic.Config, error) { return config, nil },
	})
	defer cache.Stop()
	config = certmagic.New(cache, certmagic.Config{
		Storage: certmagiclock.New(&certmagic.FileStorage{Path: dir}, r.Client),
		Issuers: []certmagic.Issuer{ca},
	})
	return config.ObtainCertSync(ctx, "example.com")
}

func TestBorrowedNamesAreUnlocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, _ := pawl.New(memory.New(nil), nil)
		defer client.Close()
		s := certmagiclock.New(nil, client)
		lendtest.Handle(func(lend func(string) string) {
			s.Lock(t.Context(), lend("locked"))
			s.TryLock(t.Context(), lend("tried"))
		})
		for _, name := range []string{"locked", "tried"} {
			if err := s.Unlock(t.Context(), name); err != nil {
				t.Error(err)
			}
		}
	})
}

// An errgroup cancels its context with the first error of its goroutines.
func TestTryLockDoesNotTakeAnotherLocksErrorForAHolder(t *testing.T) {
	for name, cause := range map[string]error{
		"it was held":                       pawl.ErrHeld,
		"its client closed while it waited": errors.Join(pawl.ErrClosed, pawl.ErrHeld),
	} {
		t.Run(name, func(t *testing.T) {
			client, err := pawl.New(memory.New(nil), nil)
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			ctx, cancel := context.WithCancelCause(t.Context())
			cancel(cause)
			if got, err := certmagiclock.New(nil, client).TryLock(ctx, lockName); got || !errors.Is(err, cause) {
				t.Errorf("got %t and %v, want the context's cause", got, err)
			}
		})
	}
}
