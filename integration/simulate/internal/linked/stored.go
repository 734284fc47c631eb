package linked

// This file shows what a cluster stores, to check erasures.

// Snapshot returns the state of the ledger at the end of its log, as a silo would store it.
func (c *Cluster) Snapshot() []byte { return c.snapshot() }

// EntriesAfter returns the entries of the ledger that follow a position.
func (c *Cluster) EntriesAfter(pos uint64) (all [][]byte) {
	for _, e := range c.ledger.entries.All()[pos-c.ledger.first:] {
		all = append(all, e.bytes)
	}

	return all
}

// Silos returns the processes that serve, and reports whether each store has one.
func (c *Cluster) Silos() (serving []*Process, allServe bool) { return c.Serving(), c.down() == 0 }
