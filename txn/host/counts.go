package host

import "sync/atomic"

// Counts holds the numbers of transactions that were begun at this coordinator, by outcome.
type Counts struct {
	Committed uint64
	Aborted   uint64 // aborted by their function, by their context, or because the ledger could not be reached
	Unknown   uint64 // may have committed
	Again     uint64 // retries: attempts after the first, for example after a conflict or a failover
	InLane    uint64 // attempts that ran serially, because transactions conflicted
}

type counts struct {
	committed, aborted, unknown, retries atomic.Uint64
	contention                           contention
}

// Counts returns the counts since the coordinator was created.
func (c *Coordinator) Counts() Counts {
	return Counts{
		Committed: c.counts.committed.Load(), Aborted: c.counts.aborted.Load(), Unknown: c.counts.unknown.Load(), Again: c.counts.retries.Load(),
		InLane: c.serializer.count(),
	}
}
