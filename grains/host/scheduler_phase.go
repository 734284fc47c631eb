package host

import "slices"

// phase is how far the deactivation of an activation has progressed. In the diagram, a step to the right from refusing or
// stopping means that the last turn has ended. A step down means that a goroutine claims the deactivation, and will deactivate
// the grain when no turn is left.
//
//	serving ──► refusing ──► empty
//	               │           │
//	               ▼           ▼
//	            stopping ──► deactivating ──► terminated
type phase uint8

const (
	serving      phase = iota // calls are admitted
	refusing                  // calls are refused; running turns continue
	empty                     // no turn is left
	stopping                  // turns are left, and a goroutine waits for them
	deactivating              // no turn is left, and a goroutine deactivates the grain
	terminated                // the activation is no longer in the table, and another may replace it
)

// nextPhases lists the transitions of the diagram.
var nextPhases = [...][]phase{
	serving:      {refusing},
	refusing:     {empty, stopping},
	empty:        {deactivating},
	stopping:     {deactivating},
	deactivating: {terminated},
	terminated:   nil,
}

// advanceTo makes a transition. It ignores a transition that is not in the diagram, and calls onBadStep instead.
func (p *phase) advanceTo(next phase) {
	if !slices.Contains(nextPhases[*p], next) {
		onBadStep(*p, next)
		return
	}
	*p = next
}

// onBadStep does nothing. The tests of this package replace it by a panic.
var onBadStep = func(from, to phase) {}

// hasTurns reports whether turns may be left.
func (p phase) hasTurns() bool { return p == serving || p == refusing || p == stopping }

// isClaimed reports whether a goroutine has claimed the deactivation.
func (p phase) isClaimed() bool { return p >= stopping }
