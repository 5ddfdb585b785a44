//go:build unix

package lab

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/cmd/pawl/internal/quiet"
)

// RunClient runs a scenario's client in a child process. [Play] supplies args: the name of a behaviour,
// the store's URL and the client's name. A behaviour is a function with the steps that the client
// performs, such as worksWithPawl. RunClient returns when that function has finished or standard input is
// closed.
func RunClient(args []string) error {
	if len(args) != 3 {
		return errors.New("this command is only for internal use by pawl lab")
	}
	remove := func(ctx context.Context, rdb *goredis.Client) error { return rdb.Del(ctx, key).Err() }
	expire := func(ctx context.Context, rdb *goredis.Client) error { return rdb.Expire(ctx, key, long).Err() }
	behave, ok := map[string]func(*puppet) error{
		"pawl":   worksWithPawl,
		"setnx":  locksInSteps("DEL when it is done", remove),
		"expire": locksInSteps("EXPIRE next", expire),
		"getset": asksByOverwriting,
	}[args[0]]
	if !ok {
		return fmt.Errorf("unknown client behaviour %q", args[0])
	}
	err := behave(&puppet{ctx: context.Background(), url: args[1], name: args[2], in: bufio.NewReader(os.Stdin)})
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// A puppet is a client's state inside the child process. The parent controls it through a [process].
type puppet struct {
	ctx  context.Context
	url  string
	name string
	in   *bufio.Reader
}

// did reports a step to the parent process, and blocks until the parent lets the client continue.
func (p *puppet) did(kind Kind, token uint64, format string, args ...any) error {
	if err := json.NewEncoder(os.Stdout).Encode(step{kind, fmt.Sprintf(format, args...), token}); err != nil {
		return err
	}
	_, err := p.in.ReadString('\n')
	return err
}

// ttl returns the TTL for a pawl client that will be paused or killed. The TTL is short, because the
// other clients must wait for that client's lease to expire.
func (p *puppet) ttl() time.Duration {
	if strings.HasPrefix(p.url, "etcd:") {
		return 2 * time.Second // etcd's minimum
	}
	return time.Second
}

// worksWithPawl is the behaviour of a client that uses pawl as the manual recommends: the client checks
// its lease right before it writes.
func worksWithPawl(p *puppet) error {
	target, err := open.Parse(p.url)
	if err != nil {
		return err
	}
	backend, err := target.Open()
	if err != nil {
		return err
	}
	client, err := quiet.Client(backend, &pawl.Options{TTL: p.ttl(), Label: p.name})
	if err != nil {
		return err
	}
	for good := false; !good; {
		lease, err := p.acquire(client)
		if err != nil {
			return err
		}
		if good = lease.Check(p.ttl()/4) == nil; !good { // too little of the lease is left, as on a very busy machine
			_ = lease.Release(p.ctx) // the lease may already be lost
		}
	}
	if err := p.did(Note, 0, "checks its lease: it is valid for at least another %v", p.ttl()/4); err != nil {
		return err
	}
	return p.did(Note, 0, "resumes, unaware that it was paused")
}

// acquire waits for the lock, and reports the grant as a step.
func (p *puppet) acquire(client *pawl.Client) (*pawl.Lease, error) {
	lease, err := client.Mutex(lockName).Acquire(p.ctx)
	if err != nil {
		return nil, err
	}
	return lease, p.did(Granted, lease.Token().Number, "acquires the lock with pawl. The token is %d", lease.Token().Number)
}

func (p *puppet) redis() *goredis.Client {
	return goredis.NewClient(&goredis.Options{Addr: strings.TrimPrefix(p.url, "redis://"), DisableIdentity: true})
}

// locksInSteps returns a behaviour that takes the lock without a TTL, and then calls the function do
// as a separate, second step. The argument rest describes that second step in the report.
func locksInSteps(rest string, do func(context.Context, *goredis.Client) error) func(*puppet) error {
	return func(p *puppet) error {
		rdb := p.redis()
		ok, err := rdb.SetNX(p.ctx, key, p.name, 0).Result()
		switch {
		case err != nil:
			return err
		case !ok:
			return p.did(Held, 0, "sends SETNX %s %s: 0, another client has the lock", key, p.name)
		}
		if err := p.did(Granted, 0, "sends SETNX %s %s: 1, it has the lock, and will send %s", key, p.name, rest); err != nil {
			return err
		}
		return do(p.ctx, rdb)
	}
}

// asksByOverwriting locks with GETSET: it writes its name to the key, reads the previous name, and
// then sets a TTL. GETSET clears the key's TTL even if another client holds the lock.
func asksByOverwriting(p *puppet) error {
	rdb := p.redis()
	old, err := rdb.Do(p.ctx, "GETSET", key, p.name).Text()
	switch {
	case errors.Is(err, goredis.Nil):
		err = p.did(Granted, 0, "sends GETSET %s %s: the key did not exist, so it has the lock, and will send EXPIRE next", key, p.name)
	case err == nil:
		err = p.did(Held, 0, "sends GETSET %s %s: %s has the lock, but GETSET has cleared the TTL. It will send EXPIRE next", key, p.name, old)
	}
	if err != nil {
		return err
	}
	if err := rdb.Expire(p.ctx, key, long).Err(); err != nil {
		return err
	}
	if err := p.did(Note, 0, "sends EXPIRE %s %d", key, int(long.Seconds())); err != nil {
		return err
	}
	now, err := rdb.Get(p.ctx, key).Result()
	if err != nil {
		return err
	}
	if now == p.name {
		return rdb.Del(p.ctx, key).Err()
	}
	return p.did(Released, 0, "is done, but finds that the key now contains %s, so it must not delete it", now)
}
