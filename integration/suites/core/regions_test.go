package core

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
)

var allRegions = flag.Bool("all-regions", false, "also run the slow tests of a cluster over three regions")

// regions is one cluster with silos in the regions a, b and c. The leaders are wanted in a. The first letter of an
// address is its region.
type regions struct {
	*rig.Cluster
	t     *testing.T
	trip  time.Duration
	lossy atomic.Bool // the lines have jitter, and lose one packet in a hundred
	lost  atomic.Bool // nothing leaves or reaches region a, and no connection is refused
}

const (
	regionWallets, regionFunds = 8, 1_000_000
	// regionSilence is the delay of a lost region.
	regionSilence = 10 * time.Minute
)

// newRegions starts no silo yet.
func newRegions(t *testing.T, base silo.Config, addrs ...string) *regions {
	r := &regions{t: t, Cluster: rig.New(base, addrs...)}
	for i, c := range r.Configs {
		r.Configs[i].Zone = c.Advertise[:1]
	}

	r.Network.Delay(r.delay)
	t.Cleanup(func() {
		r.Kill()
		time.Sleep(2 * regionSilence) // what is on its way arrives
	})

	return r
}

// start returns once the leaders are in region a.
func (r *regions) start() {
	require.NoError(r.t, r.Start(r.within(time.Minute)))
	r.awaitLeadersAtHome()
}

// inRegions runs a test under simulated time, with two silos in each region.
func inRegions(t *testing.T, trip time.Duration, ledgers int, test func(*testing.T, *regions)) {
	t.Run(fmt.Sprint(trip, ",", ledgers, " ledgers"), func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			base := silo.Config{Grains: shop.WithLedger(), LeaderZone: "a", DistantZones: true, Ledgers: ledgers}
			r := newRegions(t, base, "a0:1", "a1:1", "b0:1", "b1:1", "c0:1", "c1:1")
			r.trip = trip
			r.start()
			test(t, r)
		})
	})
}

func (r *regions) delay(from, to string) time.Duration {
	way := r.trip / 2
	switch {
	case from[0] == to[0]:
		return 0
	case r.lost.Load() && (from[0] == 'a' || to[0] == 'a'):
		return regionSilence
	case !r.lossy.Load():
		return way
	}

	way += rand.N(way / 5)
	for timeout := r.trip + 200*time.Millisecond; rand.N(100) == 0; timeout *= 2 { // as Linux repeats a packet
		way += timeout
	}

	return way
}

func (r *regions) within(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	r.t.Cleanup(cancel)
	return ctx
}

// client returns one in the region with which its name begins.
func (r *regions) client(name string) *cluster.Client {
	c, err := r.Connect(r.within(time.Minute), cluster.Config{Listen: name + ":1", Zone: name[:1], Grains: shop.Shared()})
	require.NoError(r.t, err)
	r.t.Cleanup(func() { assert.NoError(r.t, c.Close()) })
	return c
}

// leaders returns the address and the term of each log's leader, and the version of the membership.
func (r *regions) leaders(c *cluster.Client) (all []string, version uint64) {
	status, err := c.Inspect(r.within(time.Minute), cluster.Inspection{})
	require.NoError(r.t, err)
	var term uint64
	for _, s := range status.Silos {
		term = max(term, s.LedgerTerm)
	}

	all = []string{fmt.Sprint(status.Leader, " ", status.Term), fmt.Sprint(status.LedgerLeader, " ", term)}
	for _, l := range status.Ledgers {
		all = append(all, fmt.Sprint(l.Leader, " ", l.Term))
	}

	return all, status.View
}

// awaitLeadersAtHome waits until all leaders are in region a, and nothing has changed for five seconds.
func (r *regions) awaitLeadersAtHome() {
	c := r.client(fmt.Sprint("b-watcher-", time.Now().Unix()))
	var before string
	for began := time.Now(); ; time.Sleep(5 * time.Second) {
		all, version := r.leaders(c)
		now := fmt.Sprint(all, version)
		if now == before && !slices.ContainsFunc(all, func(leader string) bool { return leader[0] != 'a' }) {
			return
		}

		require.Less(r.t, time.Since(began), time.Minute, "the leaders are %s", now)
		before = now
	}
}

// stock gives each wallet money, and fills as many shelves.
func (r *regions) stock(c *cluster.Client) {
	for i := range regionWallets {
		require.NoError(r.t, shop.GetWallet(c, shop.WalletID(i)).Deposit(r.within(time.Minute), regionFunds))
		require.NoError(r.t, shop.GetItem(c, shop.ItemID(i)).Put(r.within(time.Minute), regionFunds, 1))
	}
}

// trips calls a function 24 times, and returns how many round trips a call has taken on average.
func (r *regions) trips(pause time.Duration, call func(ctx context.Context, n int) error) float64 {
	const calls = 24
	var sum time.Duration
	for n := range calls {
		time.Sleep(pause)
		began := time.Now()
		require.NoError(r.t, call(r.within(time.Minute), n%regionWallets))
		sum += time.Since(began)
	}

	return sum.Seconds() / calls / r.trip.Seconds()
}

func TestABlockInTheLeadersRegionTakesOneRoundTrip(t *testing.T) {
	t.Parallel()
	inRegions(t, 80*time.Millisecond, 0, func(t *testing.T, r *regions) {
		c, far := r.client("a-client"), r.client("c-client")
		r.stock(c)

		for _, pause := range []time.Duration{0, 330 * time.Millisecond} {
			trips := r.trips(pause, func(ctx context.Context, n int) error {
				_, err := shop.GetWallet(c, shop.WalletID(n)).Buy(ctx, shop.ItemID(n))
				return err
			})
			assert.True(t, trips > 0.99 && trips <= 1.3, "purchases that are %v apart take %.2f round trips", pause, trips)
		}

		assert.Less(t, r.trips(0, func(ctx context.Context, n int) error {
			_, err := shop.GetWallet(c, shop.WalletID(n)).Purse(ctx)
			return err
		}), 1.5, "blocks that read, of which the first waits for connections")

		assert.Zero(t, r.trips(0, func(ctx context.Context, n int) error {
			return shop.Orders.At(far, shop.WalletID(n)).Add(ctx, shop.Order{})
		}), "writes of variables in another region")
	})
}

// gauge returns a metric of a silo.
func (r *regions) gauge(at int, name string) float64 {
	page := httptest.NewRecorder()
	r.Silos[at].Handler().ServeHTTP(page, httptest.NewRequest("GET", "/metrics", nil))
	_, rest, _ := strings.Cut(page.Body.String(), "\nmartinelli_"+name+" ")
	text, _, _ := strings.Cut(rest, "\n")
	value, err := strconv.ParseFloat(text, 64)
	require.NoError(r.t, err, name)

	return value
}

// leaseLeft returns how long a silo's lease still runs.
func (r *regions) leaseLeft(at int) time.Duration {
	return time.Duration(r.gauge(at, "lease_seconds") * float64(time.Second))
}

// keepLeases lets time pass, and requires that no silo is without a lease for any moment. It looks at all silos again before
// the shortest lease can end.
func (r *regions) keepLeases(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		shortest := d
		for i, s := range r.Silos {
			if s != nil {
				shortest = min(shortest, r.leaseLeft(i))
				require.Greater(r.t, shortest, 10*time.Millisecond, "the lease of %s runs out", s.Addr())
			}
		}

		time.Sleep(shortest - time.Millisecond)
	}
}

func TestLossBetweenRegionsCausesNoElection(t *testing.T) {
	t.Parallel()

	calmFor := func(d time.Duration) func(*testing.T, *regions) {
		return func(t *testing.T, r *regions) {
			c := r.client("a-client")
			leaders, version := r.leaders(c)
			r.lossy.Store(true)
			r.keepLeases(d)
			r.lossy.Store(false)
			leadersNow, versionNow := r.leaders(c)
			require.Equal(t, leaders, leadersNow)
			require.Equal(t, version, versionNow, "the membership")
		}
	}

	if !*allRegions {
		inRegions(t, 80*time.Millisecond, 0, calmFor(30*time.Second))
		return
	}

	inRegions(t, 80*time.Millisecond, 0, calmFor(5*time.Minute))
	inRegions(t, 150*time.Millisecond, 2, calmFor(5*time.Minute)) // further ledgers have three voters, and no entries that keep up the contact
}

func TestLeasesOutliveTheLeaderOfTheMembership(t *testing.T) {
	t.Parallel()

	deaths := 1
	if *allRegions {
		deaths = 5
	}

	for range deaths {
		inRegions(t, 150*time.Millisecond, 0, func(t *testing.T, r *regions) {
			leaders, _ := r.leaders(r.client("b-client"))
			time.Sleep(rand.N(time.Second)) // at any moment between two renewals
			r.Kill(slices.IndexFunc(r.Configs, func(c silo.Config) bool { return strings.HasPrefix(leaders[0], c.Advertise) }))
			r.keepLeases(15 * time.Second)
		})
	}
}

// The leader has the usual lease. If it waited only for that, two silos could serve one grain.
func TestSilosMayDisagreeAboutDistantZones(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const usual, distant = 0, 2
		r := newRegions(t, silo.Config{LeaderZone: "a"}, "a0:1", "b0:1", "c0:1")
		r.Configs[distant].DistantZones = true
		r.start()
		status, err := r.client("a-client").Inspect(r.within(time.Minute), cluster.Inspection{})
		require.NoError(t, err)
		require.True(t, slices.ContainsFunc(status.Troubles, func(t cluster.Trouble) bool { return t.Name == "Config.DistantZones" }))

		left := r.leaseLeft(distant)
		version := r.gauge(usual, "membership_version")
		require.Greater(t, left, 2*r.leaseLeft(usual))

		r.Kill(distant)
		time.Sleep(left)
		require.Equal(t, version, r.gauge(usual, "membership_version"), "the silo is a member while its lease runs")

		time.Sleep(3 * time.Second)
		require.Greater(t, r.gauge(usual, "membership_version"), version)
	})
}

func TestBlocksOutliveTheLeadersRegion(t *testing.T) {
	t.Parallel()

	trips := []time.Duration{80 * time.Millisecond}
	if *allRegions {
		trips = append(trips, 150*time.Millisecond)
	}

	for _, trip := range trips {
		inRegions(t, trip, 0, func(t *testing.T, r *regions) {
			c := r.client("b-client")
			r.stock(c)
			r.lossy.Store(true)
			var tried, acknowledged [regionWallets]atomic.Int64
			var buyers sync.WaitGroup
			buying, stop := context.WithCancel(t.Context())
			defer buyers.Wait()
			defer stop()

			for n := range regionWallets {
				buyers.Go(func() {
					for buying.Err() == nil {
						ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
						tried[n].Add(1)
						if _, err := shop.GetWallet(c, shop.WalletID(n)).Buy(ctx, shop.ItemID(n)); err == nil {
							acknowledged[n].Add(1)
						}

						cancel()
						time.Sleep(rand.N(200 * time.Millisecond))
					}
				})
			}

			requireCommits := func(within time.Duration) {
				t.Helper()

				time.Sleep(time.Second) // for answers that are on their way
				var before [regionWallets]int64
				for n := range before {
					before[n] = acknowledged[n].Load()
				}

				began := time.Now()
				for n := range before {
					for ; acknowledged[n].Load() == before[n]; time.Sleep(100 * time.Millisecond) {
						require.Less(t, time.Since(began), within, "no block of wallet %d commits", n)
					}
				}

				t.Log("blocks of all wallets have committed after", time.Since(began))
			}

			requireCommits(5 * time.Second)
			r.lost.Store(true)
			time.Sleep(500 * time.Millisecond)
			requireCommits(30 * time.Second)
			r.Kill(0, 1)
			time.Sleep(5 * time.Second)
			stop()
			buyers.Wait()
			time.Sleep(5 * time.Second)

			for n := range regionWallets {
				ctx := r.within(time.Minute)
				purse, err := shop.GetWallet(c, shop.WalletID(n)).Purse(ctx)
				require.NoError(t, err)
				require.GreaterOrEqual(t, purse.Orders, acknowledged[n].Load())
				require.LessOrEqual(t, purse.Orders, tried[n].Load())

				stock, err := shop.GetItem(c, shop.ItemID(n)).Stock(ctx)
				require.NoError(t, err)
				require.Equal(t, purse.Orders, stock.Sold)

				orders, err := shop.Orders.At(c, shop.WalletID(n)).All(variable.WithLevel(ctx, variable.Majority))
				require.NoError(t, err)
				require.Len(t, slices.Collect(orders), int(purse.Orders))
			}
		})
	}
}

// The region's silos stop for an upgrade, and come back. The lead is handed over both ways, to voters that are far away.
func TestLeadersReturnToTheirRegion(t *testing.T) {
	if !*allRegions {
		t.Skip("it runs with -all-regions")
	}

	t.Parallel()
	inRegions(t, 150*time.Millisecond, 0, func(t *testing.T, r *regions) {
		c := r.client("b-client")
		require.NoError(t, r.Stop(r.within(time.Minute), 0))
		require.NoError(t, r.Stop(r.within(time.Minute), 1))
		time.Sleep(10 * time.Second)

		away, _ := r.leaders(c)
		for _, leader := range away {
			require.Regexp(t, "^[bc]", leader)
		}

		require.NoError(t, r.Start(r.within(time.Minute), 0, 1))
		r.awaitLeadersAtHome()
	})
}
