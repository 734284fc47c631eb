package host

import (
	"sync/atomic"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Stats describes the current load of a host, and the calls that it has refused and the grains that it has deactivated since it
// started.
type Stats struct {
	Activations int   // grains in memory
	Calls       int64 // calls that are running or waiting
	Waiting     int64 // those of Calls that are waiting for their turn
	Bytes       int64 // the size of the arguments of those calls that came from other nodes
	Refused     Refused
	Collected   Collected
}

// Refused and Collected count by reason.
type (
	Refused   = grains.RefusedCalls
	Collected = grains.CollectedGrains
)

// counts are the counters of Stats that no limit depends on.
type counts struct {
	waiting                         atomic.Int64
	expired                         atomic.Uint64
	idle, memoryPressure, requested atomic.Uint64
}

// Stats returns the current statistics. It looks at each shard of the table, but at no activation.
func (h *Host) Stats() Stats {
	l := &h.limits
	c := &h.counts
	s := Stats{
		Calls: l.calls.Load(), Waiting: c.waiting.Load(), Bytes: l.bytes.Load(),
		Refused:   Refused{Grain: l.refusedAtGrain.Load(), Calls: l.refusedAtSilo.Load(), Bytes: l.refusedForBytes.Load(), Expired: c.expired.Load()},
		Collected: Collected{Idle: c.idle.Load(), Memory: c.memoryPressure.Load(), Requested: c.requested.Load()},
	}

	for i := range h.table.shards {
		s.Calls -= h.table.shards[i].reservedCalls.Load()
		h.table.shards[i].mu.Lock()
		s.Activations += len(h.table.shards[i].list)
		h.table.shards[i].mu.Unlock()
	}

	return s
}

// Len returns how many grains are in memory. It looks at none of them.
func (h *Host) Len() (n int) {
	for i := range h.table.shards {
		s := &h.table.shards[i]
		s.mu.Lock()
		n += len(s.list)
		s.mu.Unlock()
	}

	return n
}

// Activations returns how many grains of a kind are active here. It looks at each activation.
func (h *Host) Activations(kind string) (n int) {
	return h.Counts()[kind]
}

// Counts returns how many grains of each kind are active here. It looks at each activation. Those that come and go
// meanwhile may be missed, or counted twice.
func (h *Host) Counts() map[string]int {
	n := map[string]int{}
	h.table.each(func(a *activation) bool {
		n[a.id().Kind()]++
		return true
	})

	return n
}

// IsActive reports whether a grain is in memory here.
func (h *Host) IsActive(id wire.ID) bool { return h.table.find(id) != nil }

// Arrived returns how many calls have reached grains here, including those that were refused or gave up.
func (h *Host) Arrived() (n uint64) {
	for i := range h.table.shards {
		n += h.table.shards[i].turns.Load() - h.table.shards[i].nonCalls.Load()
	}
	return n
}
