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
// written for a second, the silos of this network skip their heartbeats, lease renewals, failure-detector probes and comparisons
// of replicas. Everything else happens on schedule. See graintest.Cluster.Advance.
func (n *Network) Advance(d time.Duration) { n.clock().Pass(d) }

// Another returns an empty network for a linked region. The two networks have no node in common, but calling Advance on either
// advances both.
func (n *Network) Another() *Network {
	other := NewNetwork()
	other.root = cmp.Or(n.root, n)
	return other
}

// Wake makes the silos do their periodic work for long enough to deal with a fault, also during Advance. Call it before you start
// or stop a silo, or inject a fault into Messages. The fault methods of Network call it themselves.
func (n *Network) Wake() { n.clock().Disturb() }

// Connect is cluster.Connect on this network. Such a client skips its periodic work together with the silos.
func (n *Network) Connect(ctx context.Context, config cluster.Config) (*cluster.Client, error) {
	config.Network = n.Messages
	return cluster.Connect(idle.With(ctx, n.clock()), config)
}

// Lag delays the updates that replicas of variables, views and queries receive after a write. Each hop takes between half of
// maxLag and maxLag, depending on the seed and on the addresses of its two ends. Call it before the first silo starts. It sets
// Messages.Tamper, the hook that drops or delays messages.
func (n *Network) Lag(maxLag time.Duration, seed uint64) {
	n.lag = maxLag
	n.seed = seed

	n.Messages.Tamper(func(from, to string, s actor.Service) (drop bool, delay time.Duration) {
		if s == link.ServiceReplicas || s == link.ServiceRepairs || s == link.ServiceDataflow {
			return false, n.lagOf(from, to)
		}
		return false, 0
	})
}

// Delay delays each message between two nodes, including those of the Raft logs, by the time that delayOf returns. delayOf is
// called with the addresses of the two nodes, from any goroutine. Messages keep their order as over TCP, so a lost packet is a
// longer delay that holds up the following messages. Call it before the first silo starts. It sets Messages.Tamper, so do not use
// it together with Lag.
func (n *Network) Delay(delayOf func(from, to string) time.Duration) {
	n.Messages.Tamper(func(from, to string, _ actor.Service) (drop bool, delay time.Duration) {
		return false, delayOf(from, to)
	})
	n.log.Delay(func(from, to string) time.Duration {
		from, _ = address.OfSilo(from) // both addresses come from address.OfLog
		to, _ = address.OfSilo(to)
		return delayOf(from, to)
	})
}

// lagOf returns the lag of one hop. n is nil for silos over TCP, which get no lag.
func (n *Network) lagOf(from, to string) time.Duration {
	if n == nil || n.lag <= 0 {
		return 0
	}
	return n.lag - time.Duration(xxh3.HashStringSeed(from+" "+to, n.seed)%uint64(n.lag/2+1))
}

// clock returns the clock of idle periods, which all networks from Another share with the root network. It is nil for silos over
// TCP.
func (n *Network) clock() *idle.Clock {
	if n == nil {
		return nil
	}
	return &cmp.Or(n.root, n).idleClock
}

// clockSkewFunc returns the function that gives the skew of a silo's clock, or nil.
func (n *Network) clockSkewFunc() func(addr string) time.Duration {
	if n == nil || n.clockSkew == nil {
		return nil
	}
	return *n.clockSkew
}
