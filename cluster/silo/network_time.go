package silo

import (
	"cmp"
	"context"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/internal/idle"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/address"
)

// This file has the methods of Network that concern time: idle periods, in which a test skips periodic work, and delays of
// messages.

// Advance is time.Sleep for a test under testing/synctest, and must not be called outside of one. Whenever nothing has been
// written for a second, the silos of this network skip their heartbeats, renewals of leases, probes and comparisons. All else
// happens at its time. See graintest.Cluster.Advance.
func (n *Network) Advance(d time.Duration) { n.clock().Pass(d) }

// Another returns an empty network for a linked region. The two have no node in common, but Advance of either is that of both.
func (n *Network) Another() *Network {
	other := NewNetwork()
	other.first = cmp.Or(n.first, n)
	return other
}

// Wake has the silos do their periodic work for long enough to deal with a fault, also during Advance. Call it before you
// start or stop a silo, or set a fault of Messages. The faults of Network call it themselves.
func (n *Network) Wake() { n.clock().Disturb() }

// Connect is cluster.Connect on this network. Such a client skips its periodic work together with the silos.
func (n *Network) Connect(ctx context.Context, config cluster.Config) (*cluster.Client, error) {
	config.Network = n.Messages
	return cluster.Connect(idle.With(ctx, n.clock()), config)
}

// Lag makes replicas of variables, views and queries follow a write late. Each hop takes between half of most and most. The
// seed and the addresses of its two ends decide how long. Call it before the first silo starts. It sets Messages.Tamper.
func (n *Network) Lag(most time.Duration, seed uint64) {
	n.lag = most
	n.seed = seed

	n.Messages.Tamper(func(from, to string, s actor.Service) (drop bool, delay time.Duration) {
		if s == link.ServiceReplicas || s == link.ServiceRepairs || s == link.ServiceDataflow {
			return false, n.lagOf(from, to)
		}
		return false, 0
	})
}

// Delay has each message between two nodes take as long as the function says, also those of the logs. It is given their
// addresses, from any goroutine. Messages keep their order as over TCP, so a lost packet is a longer delay that holds up what
// follows. Call it before the first silo starts. It sets Messages.Tamper, so do not use it together with Lag.
func (n *Network) Delay(of func(from, to string) time.Duration) {
	n.Messages.Tamper(func(from, to string, _ actor.Service) (drop bool, delay time.Duration) { return false, of(from, to) })
	n.log.Delay(func(from, to string) time.Duration {
		from, _ = address.OfSilo(from) // address.OfLog has made both
		to, _ = address.OfSilo(to)
		return of(from, to)
	})
}

// lagOf is the lag of one hop. n is nil for silos over TCP, which get none.
func (n *Network) lagOf(from, to string) time.Duration {
	if n == nil || n.lag <= 0 {
		return 0
	}
	return n.lag - time.Duration(xxh3.HashStringSeed(from+" "+to, n.seed)%uint64(n.lag/2+1))
}

// clock returns the clock of idle periods, which all networks from Another share with the first. It is nil for silos over
// TCP.
func (n *Network) clock() *idle.Clock {
	if n == nil {
		return nil
	}
	return &cmp.Or(n.first, n).idleClock
}

// clocks returns the function that says how wrong a silo's clock is, or nil.
func (n *Network) clocks() func(addr string) time.Duration {
	if n == nil || n.ahead == nil {
		return nil
	}
	return *n.ahead
}
