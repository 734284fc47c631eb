package host

import "sync/atomic"

// Counts says what became of the blocks that were begun here.
type Counts struct {
	Committed uint64
	Aborted   uint64 // by their function, by their context, or because the ledger could not be reached
	Unknown   uint64 // may have committed
	Again     uint64 // attempts after the first, for example after a conflict or a failover
	InLane    uint64 // attempts that ran one after another, because blocks collided
}

type counts struct {
	committed, aborted, unknown, again atomic.Uint64
	contention                         contention
}

// Counts returns the counts since the coordinator began.
func (c *Coordinator) Counts() Counts {
	return Counts{
		Committed: c.counts.committed.Load(), Aborted: c.counts.aborted.Load(), Unknown: c.counts.unknown.Load(), Again: c.counts.again.Load(),
		InLane: c.serializer.count(),
	}
}
