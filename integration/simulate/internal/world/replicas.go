package world

import (
	"sync"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
)

// compareReplicas fails as soon as two replicas of a ledger apply the same entry with different results. Workloads may never
// notice that, because the leader answers them, and other silos repair the variables.
func (w *world) compareReplicas() {
	var hashes sync.Map // from a step without After to the first After
	faults.WatchSteps(func(s faults.Step) {
		after := s.After
		s.After = 0
		if first, _ := hashes.LoadOrStore(s, after); first != after {
			w.fail("replicas", "two replicas of ledger %d have applied entry %d with different results", s.Ledger, s.Pos)
		}
	})
}
