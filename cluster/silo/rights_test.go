package silo

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/rights"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/suites/sessions"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// stocked starts the silos a, b and c. The last has the rights to all of a stock of 10.
func (c *testNetwork) stocked() []*server {
	silos := make([]*server, 3)
	var starts sync.WaitGroup
	for i, addr := range []string{"a:1", "b:1", "c:1"} {
		starts.Go(func() {
			var err error
			silos[i], err = c.try(addr, "a:1,b:1,c:1", "")
			assert.NoError(c, err)
		})
	}

	starts.Wait()
	require.False(c, c.Failed())
	time.Sleep(2 * time.Second)
	require.NoError(c, sessions.Stock.On(silos[2]).Add(variable.WithLevel(c.Context(), variable.All), 10))
	return silos
}

// sellOut has some silos take one by one, all at once, until each was refused five times. It returns how many they took.
func (c *testNetwork) sellOut(silos ...*server) int64 {
	var sold atomic.Int64
	var all sync.WaitGroup
	for _, s := range silos {
		all.Go(func() {
			for refusals := 0; refusals < 5 && sold.Load() < 100; {
				if err := sessions.Stock.On(s).Take(c.Context(), 1); err == nil {
					sold.Add(1)
				} else {
					assert.ErrorAs(c, err, new(*crdt.NoRights))
					refusals++
					time.Sleep(time.Second)
				}
			}
		})
	}

	all.Wait()
	return sold.Load()
}

func (c *testNetwork) cutOff(addr string) {
	c.config.Network.Cut("a:1", addr)
	c.config.Network.Cut("b:1", addr)
}

func (c *testNetwork) remove(addr string, force bool) {
	require.NoError(c, c.operate(func(o *cluster.Operator) error { return o.Remove(c.Context(), addr, force, nil) }))
	time.Sleep(5 * time.Second)
}

func (c *testNetwork) release(store string) error {
	return c.operate(func(o *cluster.Operator) error { return o.ReturnRights(c.Context(), store) })
}

// drain shuts the silo c down gracefully, and switches its machine off.
func (c *testNetwork) drain(s *server) {
	require.NoError(c, c.operate(func(o *cluster.Operator) error { return o.Drain(c.Context(), "c:1", nil) }))
	c.stop(s)
	c.cutOff("c:1")
}

func TestRightsReturnOnceAfterADrain(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		silos := c.stocked()
		require.NoError(c, sessions.Stock.On(silos[2]).Take(c.Context(), 3))
		c.drain(silos[2])
		require.Zero(c, c.sellOut(silos[:2]...), "it may come back")

		c.remove("c:1", false)
		require.EqualValues(c, 7, c.sellOut(silos[:2]...))
	})
}

func TestTheRightsOfASiloThatLooksDeadWaitForAnOperator(t *testing.T) {
	for name, goes := range map[string]func(c *testNetwork, store string){
		"removed":   func(c *testNetwork, store string) { c.remove(store, false) },
		"forgotten": func(c *testNetwork, _ string) { time.Sleep(c.config.Forget + 10*time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			onTestNetwork(t, func(c *testNetwork) {
				c.config.Forget = time.Minute
				silos := c.stocked()
				store := string(silos[2].serving.Load().self.ID)
				c.config.Network.Kill("c:1")
				time.Sleep(10 * time.Second)
				goes(c, store)
				require.Zero(c, c.sellOut(silos[:2]...))
				require.NoError(c, c.release(store))
				require.EqualValues(c, 10, c.sellOut(silos[:2]...))
			})
		})
	}
}

func TestAStoreThatIsHeldBackHoldsBackAll(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		silos := c.stocked()
		other := string(c.start("d:1", "a:1", "").serving.Load().self.ID)
		c.config.Network.Kill("d:1")
		time.Sleep(10 * time.Second)
		c.remove(other, false)
		c.drain(silos[2])
		c.remove("c:1", false)
		require.Zero(c, c.sellOut(silos[:2]...))
		require.NoError(c, c.release(other))
		require.EqualValues(c, 10, c.sellOut(silos[:2]...))
	})
}

// An earlier release has left no record of the stores that it removed.
func TestTheRightsOfAnUnknownStoreAreHeldBack(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		s := c.start("a:1", "a:1", "")
		stock := sessions.Stock.On(s)
		require.NoError(c, errors.Join(stock.Add(c.Context(), 10), stock.Give(c.Context(), rights.StoreActors|5, 10)))
		require.ErrorContains(c, stock.Take(c.Context(), 1), "siloctl return-rights 9223372036854775813")
		require.NoError(c, c.release("9223372036854775813"))
		require.EqualValues(c, 10, c.sellOut(s))
	})
}

func TestRightsReturnAfterEachRestore(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		silos := c.stocked()
		c.backUp("new")

		for _, s := range silos {
			c.config.Network.Kill(s.Addr())
			c.stop(s)
		}

		s := c.start("a:1", "a:1", "new")
		require.NoError(c, sessions.Stock.On(s).Take(c.Context(), 4))
		c.backUp("newer")
		c.stop(s)
		require.EqualValues(c, 6, c.sellOut(c.start("a:1", "a:1", "newer"), c.start("b:1", "a:1", ""), c.start("c:1", "a:1", "")))
	})
}

func TestTheRightsOfASiloThatIsCutOffAreHeldBack(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		silos := c.stocked()
		store := string(silos[2].serving.Load().self.ID)
		release := c.release
		c.cutOff("c:1")
		c.config.Network.Cut("operator:1", "c:1")
		time.Sleep(10 * time.Second)
		require.ErrorIs(c, release(store), cluster.ErrAlive)

		c.remove("c:1", false)
		require.Zero(c, c.sellOut(silos[:2]...))
		require.ErrorContains(c, sessions.Stock.On(silos[0]).Take(c.Context(), 1), "siloctl return-rights "+store)
		require.Equal(c, []string{"rights"}, c.warningNames())

		c.config.Network.Kill("c:1")
		require.ErrorIs(c, release("c:1"), cluster.ErrUnknownSilo)
		require.NoError(c, release(store))
		require.EqualValues(c, 10, c.sellOut(silos[:2]...))
		require.Empty(c, c.warningNames())
	})
}

// Only b has heard what c took last.
func TestRightsWaitForASiloThatMayKnowWhatWasTaken(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		silos := c.stocked()
		store := string(silos[2].serving.Load().self.ID)
		var lost atomic.Bool
		c.config.Network.Messages.Tamper(func(_, to string, service actor.Service) (drop bool, _ time.Duration) {
			return lost.Load() && to == "a:1" && (service == link.ServiceReplicas || service == link.ServiceRepairs || service == link.ServiceVariables), 0
		})
		lost.Store(true)
		require.NoError(c, sessions.Stock.On(silos[2]).Take(variable.WithLevel(c.Context(), variable.Majority), 3))

		c.config.Network.Kill("c:1")
		time.Sleep(10 * time.Second)
		c.remove("c:1", false)
		require.NoError(c, c.release(store))
		n, err := sessions.Stock.On(silos[0]).Count(c.Context())
		require.NoError(c, err)
		require.EqualValues(c, 10, n)

		err = sessions.Stock.On(silos[0]).Take(c.Context(), 10)
		require.True(c, errors.As(err, new(*crdt.NoRights)), err)
		require.ErrorContains(c, err, "cannot fetch the counter from silo b:1")

		lost.Store(false)
		require.EqualValues(c, 7, c.sellOut(silos[:2]...))
	})
}

func TestAHeldStoreThatTheMembershipHasForgottenHoldsBackAll(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		silos := c.stocked()
		for _, s := range silos {
			if r := s.serving.Load(); r.ledgers.LedgerLog.IsLeader() {
				r.rights.RecordDeparture("forgotten")
			}
		}

		c.drain(silos[2])
		c.remove("c:1", false)
		require.Zero(c, c.sellOut(silos[:2]...))
		require.ErrorContains(c, sessions.Stock.On(silos[0]).Take(c.Context(), 1), "siloctl return-rights forgotten")
		require.NoError(c, c.release("forgotten"))
		require.EqualValues(c, 10, c.sellOut(silos[:2]...))
	})
}

// The silo crashed while it joined: the ledger knows its store, and the membership does not.
func TestRightsOfAStoreThatNeverBecameAMember(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		r := c.stocked()[0].serving.Load().rights
		require.ErrorIs(c, c.release("joiner"), cluster.ErrUnknownSilo)
		_, err := r.Blocks.Leader.Do(c.Context(), &link.LeaderRequest{Op: link.OpPropose, Entry: commit.EncodeEntry(commit.Logged{Silo: "joiner"})})
		require.NoError(c, err)
		require.Equal(c, link.AdminLater, r.Return(c.Context(), actor.Peer{}, "joiner").Status, "its rights are about to be held back")
		require.NoError(c, c.release("joiner"))
	})
}

func TestWritesThatAskAtOnceLearnOneHeir(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		silos := c.stocked()
		gone := rights.ActorOf(silos[2].run.self.ID)
		c.backUp("new")

		for _, s := range silos {
			c.config.Network.Kill(s.Addr())
			c.stop(s)
		}

		restored := []*server{c.start("a:1", "a:1", "new"), c.start("b:1", "a:1", "")}
		time.Sleep(5 * time.Second)
		successors := make([]crdt.Actor, 8)
		var all sync.WaitGroup
		for i := range successors {
			all.Go(func() {
				var err error
				successors[i], err = restored[i%2].run.rights.SuccessorOf(c.Context(), gone)
				assert.NoError(c, err)
			})
		}

		all.Wait()
		require.NotZero(c, successors[0])
		require.Len(c, slices.Compact(successors), 1)
	})
}
