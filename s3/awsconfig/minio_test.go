package awsconfig_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/driver/drivertest"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/recipetest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/s3"
	"github.com/pawlock/pawl/s3/awsconfig"
	"github.com/pawlock/pawl/storeurl"
)

func TestMain(m *testing.M) {
	os.Setenv("HOME", os.DevNull) // the SDK would look for cached credentials there
	os.Exit(testserver.Run(m))
}

func open(t testing.TB, url string) driver.Backend {
	t.Helper()
	b, err := storeurl.Open(url, awsconfig.Opener())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	return b
}

func keysOf(user string) aws.CredentialsProvider {
	return aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
		return aws.Credentials{AccessKeyID: user, SecretAccessKey: testserver.MinIOSecret}, nil
	})
}

// as returns a backend that connects to the server at addr as user.
func as(t testing.TB, user, addr, prefix string) driver.Backend {
	t.Helper()
	client := awsconfig.Client(aws.Config{Credentials: keysOf(user)})
	t.Cleanup(client.CloseIdleConnections)
	b, err := s3.New(client, "http://"+addr+"/"+testserver.MinIOBucket, &s3.Options{Prefix: prefix})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func mutex(key string) driver.Claim {
	return driver.Claim{Key: key, ID: driver.NewIdentity("test").Next(), Weight: 1, Capacity: 1, TTL: time.Hour}
}

// try tries to acquire key, and retries if the server was too slow.
func try(t testing.TB, b driver.Backend, key string) (c driver.Claim, err error) {
	c = mutex(key)
	err = polltest.Answer(t.Context(), func() error {
		c.Grant, err = b.Acquire(t.Context(), c)
		return err
	})
	return c, err
}

func acquire(t testing.TB, b driver.Backend, key string) driver.Claim {
	t.Helper()
	c, err := try(t, b, key)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func listed(t *testing.T, b driver.Backend) (keys []string, err error) {
	for h, err := range b.List(t.Context(), "") {
		if err != nil {
			return nil, err
		}
		keys = append(keys, h.Claim.Key)
	}
	return keys, nil
}

// leastPolicy returns the minimal IAM policy from docs/stores/s3.md, adapted to the tests' bucket.
func leastPolicy(t testing.TB) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/stores/s3.md")
	block := regexp.MustCompile("(?s)```json\n(.*?)```").FindSubmatch(page)
	if block == nil {
		t.Fatalf("got no policy on the page: %v", err)
	}
	return strings.NewReplacer("BUCKET", testserver.MinIOBucket, "PREFIX", "least").Replace(string(block[1]))
}

// leastUser returns a user who has only leastPolicy, which allows the prefixes that begin with least/.
func leastUser(t testing.TB) string {
	return testserver.Shared(t, "a user of MinIO", func(t testing.TB) string { return testserver.SharedMinIO(t).AddUser(leastPolicy(t)) })
}

// The two suites and the long list test are not parallel. A write costs MinIO a lot of CPU time, so on
// a busy machine one test's requests would wait too long behind another's.
func TestConformanceWithTheLeastPolicy(t *testing.T) {
	shared, least := testserver.SharedMinIO(t), leastUser(t)
	drivertest.Run(t, drivertest.Harness{
		New: func(t *testing.T) drivertest.Store {
			server, user, prefix := shared, least, "least/"+testserver.Unique()
			if strings.Contains(t.Name(), "/Durability/") { // these checks kill the server, and run one at a time
				server, user = testserver.StartMinIO(t), testserver.MinIOUser
			}
			store := storetest.Proxied(t, server.Addr, func(addr string) driver.Backend { return as(t, user, addr, prefix) })
			store.Crash = func() {
				server.Kill()
				server.Start()
			}
			return store
		},
		TTL: time.Second,
	})
}

func TestRecipesWithTheLeastPolicy(t *testing.T) {
	server, user := testserver.SharedMinIO(t), leastUser(t)
	recipetest.Run(t, recipetest.Harness{
		New: func(t *testing.T) func() driver.Backend {
			prefix := "least/" + testserver.Unique()
			return func() driver.Backend { return as(t, user, server.Addr, prefix) }
		},
		TTL: 5 * time.Second,
	})
}

func TestClientsThatVanishAndAServerThatIsDown(t *testing.T) {
	t.Parallel()
	prefix := testserver.Unique()
	storetest.RunWire(t, storetest.Server{
		Addrs: []string{testserver.SharedMinIO(t).Addr},
		Connect: func(t *testing.T, addrs []string) driver.Backend {
			return as(t, testserver.MinIOUser, addrs[0], prefix)
		},
	})
}

func TestEachActionOfThePolicyIsNeededAndNamed(t *testing.T) {
	t.Parallel()
	server := testserver.SharedMinIO(t)
	for _, action := range []string{"s3:GetObject", "s3:PutObject", "s3:ListBucket"} {
		harmless := map[bool]string{true: "s3:GetBucketTagging", false: "s3:GetObjectTagging"}[action == "s3:ListBucket"]
		b := as(t, server.AddUser(strings.Replace(leastPolicy(t), action, harmless, 1)), server.Addr, "least/"+testserver.Unique())
		_, err := try(t, b, "k")
		if err == nil { // unlike AWS, MinIO reports a missing object even without s3:ListBucket
			_, err = listed(t, b)
		}
		if !errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), "allow "+action) {
			t.Errorf("without %s: got %v, want a denial that names it", action, err)
		}
	}
	storetest.Refused(t, as(t, leastUser(t), server.Addr, "another"), fs.ErrPermission, "s3:GetObject")
	storetest.Refused(t, as(t, "nobody", server.Addr, ""), fs.ErrPermission, "access key")
	storetest.Refused(t, open(t, server.URL("missing")), driver.ErrUnsupported, "no bucket")
}

// The signature covers the path and the query, so each character must be escaped exactly as the server
// expects.
func TestOddPrefixesAndKeysOnMinIO(t *testing.T) {
	t.Parallel()
	server, top := testserver.SharedMinIO(t), testserver.Unique()
	keys := []string{"../k", "K", "k", "k/", "ä +%"}
	for _, prefix := range []string{"a", "a/locks", "a b", "a+b", "a%20b", `ä/~*'()!$&=:@,;<>"?#[]{}|^`} {
		b := as(t, testserver.MinIOUser, server.Addr, top+"/"+prefix)
		for _, key := range keys {
			acquire(t, b, key)
		}
		defer func() { // deferred until all prefixes have their locks
			if got, err := listed(t, b); !slices.Equal(slices.Sorted(slices.Values(got)), keys) {
				t.Errorf("%q: got %q, %v, want %q", prefix, got, err, keys)
			}
		}()
	}
}

func TestListHas2500Keys(t *testing.T) {
	testserver.Needs(t, testserver.Processor)
	b := open(t, testserver.SharedMinIO(t).URL("locks/"+testserver.Unique()))
	const keys, writers = 2500, 4
	var all sync.WaitGroup
	for w := range writers {
		all.Go(func() {
			for i := w; i < keys && !t.Failed(); i += writers {
				if _, err := try(t, b, fmt.Sprint("k", i)); err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	got, err := listed(t, b)
	if len(got) != keys || len(slices.Compact(slices.Sorted(slices.Values(got)))) != keys {
		t.Errorf("got %d keys, %v, want each of %d once", len(got), err, keys)
	}
}

// Object Lock enables versioning, so a deletion leaves a delete marker.
func TestLocksInABucketWithVersionsAndObjectLock(t *testing.T) {
	t.Parallel()
	server, bucket := testserver.SharedMinIO(t), testserver.Unique()
	server.Run("mb", "--with-lock", "minio/"+bucket)
	server.Run("retention", "set", "--default", "governance", "1d", "minio/"+bucket)
	a, b := open(t, server.URL(bucket)), open(t, server.URL(bucket))
	first := acquire(t, a, "k")
	if _, err := try(t, b, "k"); !errors.Is(err, driver.ErrHeld) {
		t.Errorf("got %v, want ErrHeld", err)
	}
	server.Run("rm", "--recursive", "--force", "minio/"+bucket+"/locks/")
	// This MinIO version accepts any If-Match for a deleted object, but only the first writer finds the
	// object deleted.
	acquire(t, b, "k")
	if _, err := a.Renew(t.Context(), first); !errors.Is(err, driver.ErrLost) {
		t.Errorf("the old holder: got %v, want ErrLost", err)
	}
}

// The MinIO release of January 2025 lets a renewal undo a deletion, and later releases don't. Either
// way, exactly one client must hold the lock.
func TestOneClientHoldsAfterADeletion(t *testing.T) {
	t.Parallel()
	server, path := testserver.SharedMinIO(t), "locks/"+testserver.Unique()
	a := open(t, server.URL(path))
	c := acquire(t, a, "k")
	server.Run("rm", "--recursive", "--force", "minio/"+path+"/locks/")
	_, renewed := a.Renew(t.Context(), c)
	_, taken := try(t, open(t, server.URL(path)), "k")
	if !(renewed == nil && errors.Is(taken, driver.ErrHeld) || errors.Is(renewed, driver.ErrLost) && taken == nil) {
		t.Errorf("got %v for the renewal and %v for the next client, want one holder", renewed, taken)
	}
}

func TestAWrongRegionIsCorrectedOnMinIO(t *testing.T) {
	t.Parallel()
	server := testserver.StartMinIO(t, "MINIO_SITE_REGION=eu-north-9")
	acquire(t, open(t, server.URL("locks")+"&region=eu-north-9"), "k")
	for _, region := range []string{"", "&region=ap-south-1"} {
		if _, err := try(t, open(t, server.URL("locks")+region), "k"); !errors.Is(err, driver.ErrHeld) {
			t.Errorf("%q: got %v, want ErrHeld", region, err)
		}
	}
}

func TestAHolderGoesOnIfOnlyItsSecretChanges(t *testing.T) {
	server := testserver.SharedMinIO(t)
	user := server.AddUser(leastPolicy(t))
	file := settings(t, "") + "/credentials"
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file)
	profile := "[p]\naws_access_key_id = " + user + "\naws_secret_access_key = "
	write(t, file, profile+testserver.MinIOSecret)
	b := open(t, server.URL(testserver.MinIOBucket+"/least/secret")+"&profile=p")
	c := acquire(t, b, testserver.Unique())
	server.Run("admin", "accesskey", "edit", "minio", user, "--secret-key", "another-secret")
	write(t, file, profile+"another-secret")
	if err := polltest.Answer(t.Context(), func() error { _, err := b.Renew(t.Context(), c); return err }); err != nil {
		t.Errorf("got %v, want a renewal", err)
	}
}
