package silos

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
)

// Silos replace their files within a fraction of a second, so two erasures seldom meet there by chance. With the draw
// "overlap-ms", the second person's erasure waits until a silo replaces a file for the first, and that file operation is slow.

// awaitPurge returns a region in which a silo is replacing its files, or nil if ctx ends first.
func (w *world) awaitPurge(ctx context.Context) *region {
	select {
	case r := <-w.purging:
		return r
	case <-ctx.Done():
		return nil
	}
}

// mayOverlap is called when a silo changes the name of a file during an erasure. It prefers the purges that other regions have asked for.
func (n *node) mayOverlap(name string) {
	w := n.w

	odds := fileOdds / 3
	if n.region.commands.Load() > 0 && len(w.regionNames()) > 1 {
		odds = 4 * fileOdds
	}
	if !w.plan.On("overlap-ms") || !model.OneIn(odds) {
		return
	}

	select {
	case w.purging <- n.region:
		w.Note("* %s is slow at the file %s", n.addr, name)
		w.Count("an erasure begins during a purge")
		backoff.Sleep(w.faulty, w.millis("overlap-ms"))
	default: // Nobody waits.
	}
}

// awaitErasure lets some time pass before the person's next erasure. It returns the region whose purge has ended the wait, or nil.
func (p *person) awaitErasure() *region {
	w := p.w
	if p.follows != nil {
		return w.awaitPurge(p.follows)
	}

	// Time lets the data reach tables, snapshots and other regions.
	time.Sleep(model.UpTo(model.Pick(10*time.Millisecond, time.Second, 4*time.Second)))
	model.Pick(w.allRegions()...).mayFail(3)
	_ = p.visit(1) // The history has the outcome.

	return nil
}
