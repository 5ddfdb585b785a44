package bench_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bsm/redislock"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	adapter "github.com/pawlock/pawl/redis/goredis"
)

// In the ticket shop, each buyer locks some adjacent seats, works, and releases them. shop.mjs and shop.py
// have the same numbers.
const (
	shopBuyers, shopSeats, mostSeats = 100, 40, 4
	shopWork, shopWait               = 10 * time.Millisecond, 3 * time.Second
)

// A seatLocker locks all seats or none. It returns nil, nil if ctx ends first.
type seatLocker func(ctx context.Context, seats []string) (release func(context.Context) error, err error)

// A takings is the result of one turn of the shop.
type takings struct {
	sales, timeouts, longestWait float64 // the wait is in milliseconds
}

func (a *takings) add(b takings) {
	a.sales += b.sales
	a.timeouts += b.timeouts
	a.longestWait = max(a.longestWait, b.longestWait)
}

// TestShop compares each language with its peer in the ticket shop, on Redis over loopback. Its subtests are
// LANGUAGE/PROCESSES/PEER, such as Node/2/node-redlock. A peer pauses for about 200 ms between its attempts,
// which is node-redlock's default, unless its name says otherwise. redis-py has its own default.
func TestShop(t *testing.T) {
	if *installed == "" {
		t.Skip("make bench-shop runs it")
	}
	goShop := func(t testing.TB, library, addr, buyers string) *exec.Cmd {
		return memberCommand(t, "TestShopMember", library, []string{addr}, "-goroutines="+buyers)
	}
	nodeShop, pythonShop := loadScript("node", "shop.mjs"), loadScript("/usr/bin/python3", "shop.py")
	table := newReport(t, "A ticket shop on Redis").table("100 buyers, 40 seats. Pairs are pawl / peer",
		"client", "processes", "peer", "ratio (range)", "sales a second", "timeouts", "longest wait")
	for _, row := range []struct {
		language
		processes int
	}{
		{language{"Go", "pawl", "redislock", goShop}, 2},
		{language{"Go", "pawl", "redislock-5ms", goShop}, 2},
		{language{"Node", "pawl", "node-redlock", nodeShop}, 2},
		{language{"Node", "pawl", "node-redlock-5ms", nodeShop}, 2},
		{language{"Node", "pawl", "node-redlock", nodeShop}, 4},
		{language{"Node", "pawl", "node-redlock", nodeShop}, 8},
		{language{"Python", "pawl", "redis-py", pythonShop}, 2},
	} {
		t.Run(fmt.Sprint(row.name, "/", row.processes, "/", row.peer), func(t *testing.T) {
			redis := row.startRedis(t)
			var shops [2][]*loadProcess
			for side, library := range []string{row.pawl, row.peer} {
				for i := range row.processes {
					buyers := (shopBuyers + i) / row.processes // they add up to shopBuyers
					shops[side] = append(shops[side], startLoad(t, redis, row.command(t, library, redis.addrs()[0], strconv.Itoa(buyers)), 0))
				}
				openShop(shops[side], *period/2) // to warm up
			}

			var totals [2]takings
			var ratios []float64
			for range *rounds {
				ours, theirs := openShop(shops[0], *period), openShop(shops[1], *period)
				totals[0].add(ours)
				totals[1].add(theirs)
				ratios = append(ratios, ours.sales/theirs.sales)
			}
			length := float64(*rounds) * period.Seconds()
			table.row(row.name, strconv.Itoa(row.processes), row.peer, spread(ratios),
				fmt.Sprintf("%.0f / %.0f", totals[0].sales/length, totals[1].sales/length),
				fmt.Sprintf("%.0f / %.0f", totals[0].timeouts, totals[1].timeouts),
				fmt.Sprintf("%.0f ms / %.0f ms", totals[0].longestWait, totals[1].longestWait))
		})
	}
}

// openShop lets all processes sell for length.
func openShop(processes []*loadProcess, length time.Duration) (total takings) {
	for _, p := range processes {
		fmt.Fprintln(p.in, length.Milliseconds())
	}
	for _, p := range processes {
		var own takings
		line, _ := p.out.ReadString('\n')
		if _, err := fmt.Sscan(line, &own.sales, &own.timeouts, &own.longestWait); err != nil {
			p.t.Fatalf("got %q, want the sales, the timeouts and the longest wait", line)
		}
		total.add(own)
	}
	return total
}

// TestShopMember is a process of the shop for Go.
func TestShopMember(t *testing.T) {
	if *member == "" {
		t.Skip("TestShop runs it, in a process of its own")
	}
	rdb := clients(t, []string{*addr}, false)[0]
	var lock seatLocker
	switch *member {
	case "pawl":
		lock = withMulti(newShopClient(t, adapter.New(rdb)))
	case "redislock":
		lock = withObtainMulti(redislock.New(rdb), 200*time.Millisecond)
	case "redislock-5ms":
		lock = withObtainMulti(redislock.New(rdb), 5*time.Millisecond)
	}

	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		length, err := time.ParseDuration(lines.Text() + "ms")
		if err != nil {
			t.Fatal(err)
		}
		total := sell(t, slices.Repeat([]seatLocker{lock}, *each), length, shopWait)
		fmt.Println(total.sales, total.timeouts, total.longestWait)
	}
}

// TestShopOnEveryStore compares a Multi with locks that are taken one after another, in a shop of 32 buyers
// with two clients. The Multi waits with empty hands on every store, which shows where
// [driver.Traits].CostlyWrites is right. Its subtests are STORE.
func TestShopOnEveryStore(t *testing.T) {
	if *installed == "" {
		t.Skip("make bench-shop runs it")
	}
	table := newReport(t, "A ticket shop on every store").table(fmt.Sprint("With ", *delay, " of delay. Pairs are a Multi / locks in order"),
		"store", "sales a second", "timeouts", "acquire requests per sale", "of which queued", "grants per sale")
	for _, s := range stores {
		if !slices.Contains([]string{"Redis", "Redlock", "etcd", "PostgreSQL", "Kubernetes", "S3"}, s.name) {
			continue
		}
		t.Run(s.name, func(t *testing.T) {
			addrs := delayed(t, s.start(t))
			var cells [5][]string
			for _, locker := range []func(*pawl.Client) seatLocker{withMulti, inOrder} {
				counts := new(requestCounts)
				var lockers []seatLocker
				for range 2 {
					p := makers[s.pawl](t, addrs)
					warm(t, p, newGuard(t), 1)
					lockers = append(lockers, locker(newShopClient(t, counted{p.backend, counts})))
				}
				total := sell(t, slices.Repeat(lockers, 16), *period, 10*shopWait)
				perSale := func(n *atomic.Int64) float64 { return float64(n.Load()) / total.sales }
				for i, value := range []float64{total.sales / period.Seconds(), total.timeouts, perSale(&counts.acquires), perSale(&counts.queued), perSale(&counts.grants)} {
					cells[i] = append(cells[i], fmt.Sprintf("%.1f", value))
				}
			}
			row := []any{s.name}
			for _, pair := range cells {
				row = append(row, strings.Join(pair, " / "))
			}
			table.row(row...)
		})
	}
}

// requestCounts counts acquire requests. A grant costs two writes with its release, and a place in a queue one.
type requestCounts struct{ acquires, queued, grants atomic.Int64 }

type counted struct {
	driver.Backend
	*requestCounts
}

// Traits implements driver.Backend.
func (b counted) Traits() driver.Traits {
	traits := b.Backend.Traits()
	traits.CostlyWrites = false
	return traits
}

// Acquire implements driver.Backend.
func (b counted) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	grant, err := b.Backend.Acquire(ctx, c)
	b.acquires.Add(1)
	if err == nil {
		b.grants.Add(1)
	} else if c.Queue {
		b.queued.Add(1)
	}
	return grant, err
}

// sell runs one buyer for each locker, for length.
func sell(t testing.TB, lockers []seatLocker, length, wait time.Duration) (total takings) {
	end := time.Now().Add(length)
	results := make([]takings, len(lockers))
	var buyers sync.WaitGroup
	for i, lock := range lockers {
		buyers.Go(func() {
			for time.Now().Before(end) {
				result, err := buy(lock, end, wait)
				if err != nil {
					t.Error(err)
					return
				}
				results[i].add(result)
			}
		})
	}
	buyers.Wait()

	for _, result := range results {
		total.add(result)
	}
	return total
}

// buy makes one purchase. It counts as a sale if the seats are locked before end.
func buy(lock seatLocker, end time.Time, wait time.Duration) (takings, error) {
	seats := make([]string, 1+rand.N(mostSeats))
	first := rand.N(shopSeats - len(seats) + 1)
	for i := range seats {
		seats[i] = fmt.Sprint("seat/", first+i)
	}

	ctx, cancel := context.WithTimeout(context.Background(), wait)
	defer cancel()
	began := time.Now()
	release, err := lock(ctx, seats)
	result := takings{longestWait: float64(time.Since(began).Milliseconds())}
	if release == nil {
		result.timeouts = 1
		return result, err
	}

	if time.Now().Before(end) {
		result.sales = 1
	}
	time.Sleep(shopWork)
	return result, release(context.Background())
}

func newShopClient(t testing.TB, b driver.Backend) *pawl.Client {
	client, err := pawl.New(b, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

func unlessTimeout(err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		return nil
	}
	return err
}

func withMulti(client *pawl.Client) seatLocker {
	return func(ctx context.Context, seats []string) (func(context.Context) error, error) {
		var locks []*pawl.Lock
		for _, seat := range seats {
			locks = append(locks, client.Mutex(seat))
		}
		leases, err := client.Multi(locks...).Acquire(ctx)
		if err != nil {
			return nil, unlessTimeout(err)
		}
		return leases.Release, nil
	}
}

func inOrder(client *pawl.Client) seatLocker {
	return func(ctx context.Context, seats []string) (func(context.Context) error, error) {
		leases := pawl.MultiLease{}
		for _, seat := range seats {
			lease, err := client.Mutex(seat).Acquire(ctx)
			if err != nil {
				return nil, errors.Join(unlessTimeout(err), leases.Release(ctx))
			}
			leases = append(leases, lease)
		}
		return leases.Release, nil
	}
}

func withObtainMulti(locker *redislock.Client, pause time.Duration) seatLocker {
	return func(ctx context.Context, seats []string) (func(context.Context) error, error) {
		for ; ctx.Err() == nil; time.Sleep(pause/2 + rand.N(pause)) {
			lock, err := locker.ObtainMulti(context.Background(), seats, ttl, nil)
			if err == nil {
				return lock.Release, nil
			}
			if !errors.Is(err, redislock.ErrNotObtained) {
				return nil, err
			}
		}
		return nil, nil
	}
}
