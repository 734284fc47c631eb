package host

import (
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Config.Work knows which of this silo's grains are always active, and activates them. The host does not collect those grains
// when they are idle, and notifies Config.Work when their activations end for another reason.

// alwaysActiveWork is a Work that keeps grains active.
type alwaysActiveWork interface {
	// IsAlwaysActive reports whether a grain must stay in memory.
	IsAlwaysActive(grain wire.ID) bool
	// Deactivated is called after each activation has left the table. It does not block.
	Deactivated(grain wire.ID)
}

// isAlwaysActive reports whether the collection of idle grains must skip an activation.
func (h *Host) isAlwaysActive(a *activation) bool {
	work, ok := h.Work.(alwaysActiveWork)
	return ok && work.IsAlwaysActive(a.id())
}

// collectableFor is scheduler.unusedFor, except that it is also negative for a grain that is always active.
func (h *Host) collectableFor(a *activation, now time.Duration) time.Duration {
	if h.isAlwaysActive(a) {
		return -1
	}

	return a.scheduler.unusedFor(now)
}

// reportDeactivation notifies Config.Work, so that it can reactivate a grain that is always active.
func (h *Host) reportDeactivation(a *activation) {
	if work, ok := h.Work.(alwaysActiveWork); ok {
		work.Deactivated(a.id())
	}
}
