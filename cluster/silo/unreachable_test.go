package silo_test

import (
	"fmt"
	"log/slog"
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
	"github.com/martinelli-go/martinelli/grains/graintest/purse"
)

// firewall blocks the links between the silo at addr and another one, or opens them again.
type firewall func(n *silo.Network, addr, other string, blocked bool)

func inboundAtBothPorts(n *silo.Network, addr, other string, blocked bool) {
	n.Block(other, addr, blocked)
}

func inboundMessages(n *silo.Network, addr, other string, blocked bool) {
	n.Messages.Drop(other, addr, blocked)
}

func outboundMessages(n *silo.Network, addr, other string, blocked bool) {
	n.Messages.Drop(addr, other, blocked)
}

// setFirewall applies a firewall between the silo at addr and all others, and returns one of those.
func (f *fleet) setFirewall(rule firewall, addr string, blocked bool) (other *silo.Silo) {
	for _, s := range f.up {
		if s.Addr() != addr {
			rule(f.config.Network, addr, s.Addr(), blocked)
			other = s
		}
	}

	return other
}

// incarnations returns those of the active silos, by address.
func incarnations(r *cluster.Report) map[string]uint64 {
	all := map[string]uint64{}
	for _, s := range r.Silos {
		if s.State == "active" {
			all[s.Addr] = s.Incarnation
		}
	}

	return all
}

// terms returns the newest terms of the membership log and of ledger 0. Each election raises one.
func terms(r *cluster.Report) (newest [2]uint64) {
	for _, s := range r.Silos {
		newest[0] = max(newest[0], s.Term)
		newest[1] = max(newest[1], s.LedgerTerm)
	}

	return newest
}

func TestTheMajorityGoesOnWithoutAnUnreachableLeader(t *testing.T) {
	t.Parallel()

	ofMembership := func(r *cluster.Report) string { return r.Leader }
	ofLedger := func(r *cluster.Report) string { return r.LedgerLeader }
	ofLastLedger := func(r *cluster.Report) string { return r.Ledgers[len(r.Ledgers)-1].Leader }

	for _, test := range []struct {
		name   string
		silos  int
		config silo.Config
		leader func(*cluster.Report) string
		rule   firewall
	}{
		{"membership", 5, silo.Config{}, ofMembership, inboundMessages},
		{"membership, both ports", 3, silo.Config{}, ofMembership, inboundAtBothPorts},
		{"membership, outbound", 3, silo.Config{}, ofMembership, outboundMessages},
		{"leaders' zone", 3, silo.Config{LeaderZone: "a"}, ofMembership, inboundMessages},
		{"ledger 0", 3, silo.Config{}, ofLedger, inboundAtBothPorts},
		{"further ledger", 4, silo.Config{Ledgers: 4}, ofLastLedger, inboundAtBothPorts},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var zones []string
				if test.config.LeaderZone != "" {
					zones = []string{"a", "b", "c"}
				}

				f := newFleet(t, test.silos, test.config, zones...)
				fill(t, f.up[0])
				time.Sleep(8 * time.Second)

				// The membership's leader would give up all logs together, so the ledgers are tested on another silo.
				if strings.Contains(test.name, "ledger") {
					f.moveMembershipLeadershipFrom(test.leader(f.report()))
				}

				before := f.report()
				leader := test.leader(before)
				healthy := f.setFirewall(test.rule, leader, true)
				time.Sleep(12 * time.Second)

				settled := terms(f.report())
				for range 15 {
					for i := range int64(fleetPurses) {
						require.NoError(t, purse.GetPurse(healthy, i).Pay(within(t, time.Second), (i+1)%fleetPurses, 1))
					}
					time.Sleep(time.Second)
				}

				after := f.report()
				require.Equal(t, settled, terms(after), "the lead does not move again")

				others := incarnations(before)
				delete(others, leader)
				require.Equal(t, others, incarnations(after), "only the unreachable silo is removed")

				f.setFirewall(test.rule, leader, false)
				require.Eventually(t, func() bool { return f.report().Healthy() }, time.Minute, time.Second)
				requireCapital(t, healthy)
			})
		})
	}
}

// moveMembershipLeadershipFrom has the silo at addr step down if it leads the membership log. It keeps the leadership of its
// ledgers.
func (f *fleet) moveMembershipLeadershipFrom(addr string) {
	for _, s := range f.up {
		if s.Addr() == addr {
			require.NoError(f.t, silo.StepDownInMembership(s))
		}
	}

	time.Sleep(time.Second)
	require.NotEqual(f.t, addr, f.report().Leader)
}

// One of the four other voters reaches the leader, so the failure detectors keep it a member, and it is the only silo of the leaders' zone.
func TestTheLeadDoesNotReturnToASiloThatMostCannotReach(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 5, silo.Config{LeaderZone: "a"}, "a", "b", "b", "c", "c")
		time.Sleep(10 * time.Second)
		before := f.report()
		require.Equal(t, fleetAddr(0), before.Leader)

		for _, other := range []int{1, 2, 3} {
			f.config.Network.Messages.Drop(fleetAddr(other), fleetAddr(0), true)
		}
		time.Sleep(5 * time.Second)
		settled := terms(f.report())

		time.Sleep(30 * time.Second)
		after := f.report()
		require.NotEqual(t, fleetAddr(0), after.Leader)
		require.Equal(t, settled, terms(after))
		require.Equal(t, incarnations(before), incarnations(after))
	})
}

// stepDowns counts the lines of a log in which a leader steps down because it is unreachable.
type stepDowns struct{ atomic.Int64 }

func (s *stepDowns) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "gives up its leadership") {
		s.Add(1)
	}

	return len(line), nil
}

func TestNoLeaderStepsDownNeedlessly(t *testing.T) {
	t.Parallel()

	for _, silos := range []int{1, 2, 3} {
		t.Run(fmt.Sprint(silos, " silos"), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				f := newFleet(t, silos, silo.Config{Ledgers: 2})
				all := []int{0, 1, 2}[:silos]

				var count stepDowns
				f.config.Logger = slog.New(slog.NewTextHandler(&count, nil))
				f.kill(all...)
				f.start(all...)
				f.config.Network.Advance(time.Minute)

				var stops sync.WaitGroup
				for _, s := range f.up {
					stops.Go(func() { assert.NoError(t, s.Stop(t.Context())) })
				}
				stops.Wait()
				f.start(all...)
				time.Sleep(5 * time.Second)
				require.Zero(t, count.Load())

				// Two silos cannot tell which of them is to blame, and neither is a majority.
				f.setFirewall(inboundMessages, f.report().Leader, true)
				time.Sleep(3 * time.Second)
				require.Equal(t, silos == 3, count.Load() > 0)
			})
		})
	}
}
