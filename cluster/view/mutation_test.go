package view

import (
	"testing"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
)

// A checker that never failed is not believed: with each safety check switched off, some seed shows it.
func TestSlotsWithoutTheirChecks(t *testing.T) {
	t.Parallel()
	faults.Need(t)

	for name, off := range map[string]hooks{
		"the lease is not checked before a turn":       {beginWithoutLease: true},
		"the lease is not checked after a wait":        {resumeWithoutLease: true},
		"the lease is not checked before a reply":      {replyWithoutLease: true},
		"storage takes old tokens":                     {skipFencing: true},
		"activations begin where the slot is not":      {skipOwnership: true},
		"nobody waits for the lease of who is removed": {skipRemovalWait: true},
		"a lease runs from when its entry arrives":     {fromReceipt: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for seed := uint64(1); seed <= 400; seed++ {
				w := newSimWorld(sim.New(seed, simNetwork()), 3+int(seed%3), off)
				if err := w.run(); err != nil {
					t.Logf("seed %d: %v", seed, err)
					return
				}
			}

			t.Fatal("no seed showed it")
		})
	}
}
