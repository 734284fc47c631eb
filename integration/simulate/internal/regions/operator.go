package regions

import (
	"time"

	"github.com/martinelli-go/martinelli/integration/simulate/internal/linked"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// operate runs the commands that docs/regions.md prescribes, until the simulation ends. It takes its time during the faults.
func (w *world) operate() {
	for {
		w.Hold(model.UpTo(4 * time.Second))
		time.Sleep(500 * time.Millisecond)

		for _, c := range w.current() {
			for _, other := range c.Ledger().Region().Others {
				w.correctLink(c, other)
			}
		}
	}
}

// correctLink removes a region that is lost, and links one again that was replaced, or removed by mistake.
func (w *world) correctLink(c *linked.Cluster, known commit.LinkedRegion) {
	r := w.Region(known.ID.Name)
	present := r.Cluster()
	if present == nil {
		return
	}

	w.mu.Lock()
	isLost := w.lost[r] && !present.Alive()
	w.mu.Unlock()

	founder := present.Ledger().Region().ID.Founder
	isReplaced := founder != "" && known.ID.Founder != "" && founder != known.ID.Founder

	if !known.Removed && (isLost || isReplaced) {
		remove(c, r)
	}
	if !isLost && (known.Removed || isReplaced) {
		c.Order(commit.SetOther{Name: r.Name})
	}
}

// remove is siloctl remove-region in a cluster.
func remove(c *linked.Cluster, r *linked.Region) {
	c.Order(commit.SetOther{Name: r.Name, Removed: true})
}
