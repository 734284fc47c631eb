package colocation

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/compat/testdata/format3/theatre"
)

const (
	population = 30
	memberKind = "tenants.Member"
)

// tally counts the calls of each method and key, on all silos.
type tally struct {
	mu    sync.Mutex
	calls map[[2]string]int
}

func (c *tally) intercept(ctx context.Context, call grains.CallInfo, next func(context.Context) error) error {
	c.mu.Lock()
	if c.calls != nil {
		c.calls[[2]string{call.Method, call.Grain.Key()}]++
	}
	c.mu.Unlock()

	return next(ctx)
}

// during returns the counts while some time passes.
func (c *tally) during(d time.Duration) func(method string, key int) int {
	calls := map[[2]string]int{}
	c.countInto(calls)
	time.Sleep(d)
	c.countInto(nil)
	return func(method string, key int) int { return calls[[2]string{method, fmt.Sprint(key)}] }
}

func (c *tally) countInto(calls map[[2]string]int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.calls = calls
}

func (r *rig) kill(i int) {
	r.network.Kill(address(i))
	dead, cancel := context.WithCancel(r.ctx)
	cancel()
	_ = r.silos[i].Stop(dead) // nobody hears it
	r.silos[i] = nil
}

// holdings asks each silo how many grains of a kind have anything in its replica of ledger 0, and in its other replicas.
func (r *rig) holdings(kind string) (zero, others []int) {
	node := must(actor.Start(actor.Config{Addr: "counter:1", Network: r.network.Messages, Logger: r.configs[0].Logger}))
	defer node.Stop(r.ctx)

	zero = make([]int, len(r.silos))
	others = make([]int, len(r.silos))
	for i, s := range r.silos {
		for ledger := 0; s != nil && ledger <= r.configs[i].Ledgers; ledger++ {
			var reply struct{ Keys [][]byte }
			request := fmt.Appendf(nil, `{"list":{"kind":%q,"ledger":%d,"limit":1000}}`, kind, ledger)
			require.NoError(r.t, json.Unmarshal(must(node.Request(r.ctx, address(i), link.ServiceRecords, request)), &reply))
			if ledger == 0 {
				zero[i] = len(reply.Keys)
			} else {
				others[i] += len(reply.Keys)
			}
		}
	}

	return zero, others
}

// populate gives each member a state, a journal, a reminder, a durable call that fails, and a run that waits.
func (r *rig) populate() {
	for n := range population {
		m := GetMember(r, fmt.Sprint(n))
		require.NoError(r.t, errors.Join(m.Set(r.ctx, Profile{Points: int64(n)}), m.Visit(r.ctx, "home", 2), m.Mail(r.ctx, "hello", false),
			SetMemberGreet(r.ctx, m, grains.Each(2*time.Second)), Deliver.At(r, fmt.Sprint(n)).Start(r.ctx, Order{"cork"})))
	}
}

func (r *rig) requirePopulation() {
	for n := range population {
		m := GetMember(r, fmt.Sprint(n))
		require.EqualValues(r.t, n, must(m.Get(r.ctx)).Points)
		require.NoError(r.t, m.Visit(r.ctx, "again", 1))
		require.Len(r.t, must(grains.Reminders(r.ctx, m)), 2)
	}
}

func TestEachSiloHoldsAPartOfAllThatGrainsStore(t *testing.T) {
	simulated(t, func(t *testing.T) {
		var calls tally
		kinds := append(Grains(), theatre.Grains()...)
		r := start(t, 6, func(_ int, c *silo.Config) {
			c.Ledgers, c.Grains, c.Incoming = 6, kinds, []grains.Interceptor{calls.intercept}
		})
		r.populate()

		for n := range population { // these choose their slots, on the silo that is killed
			show := theatre.GetShow(r.silos[5], fmt.Sprint(n))
			require.NoError(t, errors.Join(show.Print(r.ctx, []byte("poster")), theatre.SetShowRenew(r.ctx, show, grains.Each(2*time.Second))))
		}

		require.NoError(t, theatre.GetShow(r.silos[5], "0").Open(r.ctx))
		for _, kind := range []string{memberKind, "saga:deliver", "theatre.Show"} {
			zero, others := r.holdings(kind)
			require.Zero(t, slices.Max(zero), kind)
			require.Less(t, slices.Max(others), population, kind)

			copies := 0
			for _, n := range others {
				copies += n
			}

			require.Equal(t, 3*population, copies, kind)
		}

		r.kill(5)
		time.Sleep(12500 * time.Millisecond)
		count := calls.during(20 * time.Second)
		for n := 1; n < population; n++ {
			require.InDelta(t, 10, count("Greet", n), 1, n)
			require.InDelta(t, 10, count("Renew", n), 1, n)
			require.Positive(t, count("Mail", n), n)
		}

		require.NoError(t, r.operator.Remove(r.ctx, "silo-5:7000", false, nil)) // A full backup needs every silo that may have data.
		for _, c := range []*rig{r, r.restored(0, kinds), r.restored(4, kinds)} {
			c.requirePopulation()
			require.Equal(t, "The 0: 4950 4950 300", must(theatre.GetShow(c.silos[0], "0").Describe(r.ctx)))
		}
	})
}

func TestALedgerWithoutALeaderHoldsUpOnlyItsOwnTicks(t *testing.T) {
	simulated(t, func(t *testing.T) {
		var calls tally
		r := start(t, 5, func(_ int, c *silo.Config) { c.Ledgers, c.Incoming = 5, []grains.Interceptor{calls.intercept} })
		for n := range population {
			require.NoError(t, SetMemberGreet(r.ctx, GetMember(r, fmt.Sprint(n)), grains.Each(2*time.Second)))
		}

		ledgers := must(r.operator.Inspect(r.ctx, cluster.Inspection{})).Ledgers
		dies := func(addr string) bool {
			return addr == ledgers[0].Replicas[0].Addr || addr == ledgers[0].Replicas[1].Addr
		}
		goesOn := func(n int) bool {
			replicas := slices.Clone(ledgers[view.Ledgers{Count: 5}.Of(wire.NewID(memberKind, fmt.Sprint(n)))-1].Replicas)
			return len(slices.DeleteFunc(replicas, func(m cluster.LedgerReplica) bool { return dies(m.Addr) })) >= 2
		}

		var waiting []int
		for n := population; len(waiting) < 10; n++ {
			if !goesOn(n) {
				waiting = append(waiting, n)
				require.NoError(t, SetMemberGreet(r.ctx, GetMember(r, fmt.Sprint(n)), grains.In(10*time.Second)))
			}
		}

		down := slices.DeleteFunc([]int{0, 1, 2, 3, 4}, func(i int) bool { return !dies(address(i)) })
		for _, i := range down {
			r.kill(i)
		}

		time.Sleep(14500 * time.Millisecond)
		count := calls.during(4 * time.Second)
		for n := range population {
			require.Equal(t, goesOn(n), count("Greet", n) > 0, n)
		}

		require.Contains(t, fmt.Sprint(must(r.operator.Inspect(r.ctx, cluster.Inspection{}))), "its ticks, durable calls and sagas wait")

		var counting sync.WaitGroup
		counting.Go(func() { count = calls.during(15 * time.Second) })
		time.Sleep(time.Millisecond)
		require.NoError(t, r.restart(down[0], func(*silo.Config) {}))
		counting.Wait()

		for n := range population {
			require.Positive(t, count("Greet", n), n)
		}

		for _, n := range waiting {
			require.Positive(t, count("Greet", n), n)
			require.Empty(t, must(grains.Reminders(r.ctx, GetMember(r, fmt.Sprint(n)))))
		}
	})
}

// bootstrapAsOldRelease bootstraps a cluster of two ledgers in a directory, as release 0.2 does before it opens its logs.
func bootstrapAsOldRelease(t *testing.T, dir string) {
	store := must(consensus.OpenStore(dir))
	require.NoError(t, store.Settle("2 ledgers of 3 replicas"))
	_, _, err := consensus.Found(t.Context(), store, address(0), []string{address(0)}, nil)
	require.NoError(t, errors.Join(err, store.Close()))
}

func TestAnEarlierClusterIsDividedOnlyByARestore(t *testing.T) {
	simulated(t, func(t *testing.T) {
		dir := t.TempDir()
		bootstrapAsOldRelease(t, dir)
		var calls tally
		r := start(t, 2, func(i int, c *silo.Config) {
			c.Incoming = []grains.Interceptor{calls.intercept}
			c.Ledgers, c.Join = 2, address(0)
			if i == 0 {
				c.DataDir = dir
				c.Memory = nil
			}
		})
		r.populate()
		require.NoError(t, r.restart(1, func(*silo.Config) {}))
		r.requirePopulation()
		zero, others := r.holdings(memberKind)
		require.Equal(t, [][]int{{population, population}, {0, 0}}, [][]int{zero, others})
		require.Positive(t, calls.during(4*time.Second)("Greet", 1))

		divided := r.restored(2, Grains())
		divided.requirePopulation()
		zero, others = divided.holdings(memberKind)
		require.Equal(t, [][]int{{0}, {population}}, [][]int{zero, others})

		data := must(r.operator.Data(r.ctx))
		must(data.Erase(r.ctx, []cluster.EraseKey{{Kind: "Member", Key: "1"}}, cluster.EraseOptions{DropCalls: true}))
		require.Empty(t, lines(data.Get(r.ctx, "Member", "1")))

		// Silos of 2d1121a compare the setting with theirs, and its clients scan it.
		setting := divided.View().Ledgers().Setting()
		seen := view.Ledgers{}
		require.NotEqual(t, r.View().Ledgers().Setting(), setting)
		must(fmt.Sscanf(setting, "%d ledgers of %d replicas", &seen.Count, &seen.Replicas))
		require.Equal(t, r.View().Ledgers(), seen)

		backup := t.TempDir()
		begun := r.configs[0]
		begun.DataDir = t.TempDir()
		begun.Network = silo.NewNetwork()
		must(r.operator.Backup(r.ctx, backup, cluster.BackupOptions{}))
		must(cluster.RestoreBackup(backup, begun.DataDir))
		bootstrapAsOldRelease(t, begun.DataDir)
		_, err := silo.Start(r.ctx, begun)
		require.ErrorContains(t, err, "an earlier release has begun to restore")
	})
}
