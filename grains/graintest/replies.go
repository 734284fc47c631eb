package graintest

import (
	"fmt"
	"math/rand/v2"
	"time"
)

const (
	// maxReplyLoss is the longest time for which replies are dropped. It is shorter than a lease, so that this fault moves no
	// grains.
	maxReplyLoss = 400 * time.Millisecond

	maxReplyLossInterval = 1500 * time.Millisecond
)

// repliesTo is the prefix of the lines in faultInjector.history that report the fault LostReplies.
const repliesTo = "replies to"

// clientAddr is the address of the cluster's client: the name that the network gives to its first node without an address.
const clientAddr = "memory-1"

// loseReplies causes the fault [LostReplies] until stop is closed. It has its own random numbers, so the other faults of a seed
// are the same with it and without it.
func (d *faultInjector) loseReplies(r *rand.Rand, stop <-chan struct{}) {
	for !sleepUpTo(r, maxReplyLossInterval, stop) {
		caller, name := clientAddr, "the client"
		if len(d.silos) > 1 && r.IntN(2) == 0 {
			i := r.IntN(len(d.silos))
			caller, name = d.addr(i), fmt.Sprint("silo ", i)
		}

		d.record("%s %s are lost", repliesTo, name)
		d.network.Wake() // keeps the silos from skipping their periodic work during Advance
		d.withEachCallee(caller, func(callee string) { d.setDrop(callee, caller, LostReplies, true) })

		sleepUpTo(r, maxReplyLoss, stop)

		d.record("the connections of %s are reset", name)
		d.withEachCallee(caller, func(callee string) {
			d.setDrop(callee, caller, LostReplies, false)
			d.network.Messages.Reset(caller, callee)
		})
	}
}

// withEachCallee calls f with the address of each silo except the caller.
func (d *faultInjector) withEachCallee(caller string, f func(callee string)) {
	for i := range d.silos {
		if d.addr(i) != caller {
			f(d.addr(i))
		}
	}
}
