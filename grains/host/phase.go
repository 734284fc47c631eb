package host

import "slices"

// phase is how far the end of an activation has come. A step to the right: its last turn leaves. A step down: a
// goroutine claims the end, and will deactivate the grain when no turn is left.
//
//	serving ──► refusing ──► empty
//	               │           │
//	               ▼           ▼
//	            stopping ──► deactivating ──► gone
type phase uint8

const (
	serving      phase = iota // calls are let in
	refusing                  // calls are refused; the turns that run go on
	empty                     // no turn is left
	stopping                  // turns are left, and somebody waits for them
	deactivating              // no turn is left, and somebody deactivates the grain
	gone                      // it is not in the table any more, and another may take its place
)

// nextPhases has the steps of the drawing.
var nextPhases = [...][]phase{
	serving:      {refusing},
	refusing:     {empty, stopping},
	empty:        {deactivating},
	stopping:     {deactivating},
	deactivating: {gone},
	gone:         nil,
}

// to takes a step. It ignores one that is not in the drawing, and calls onBadStep.
func (p *phase) to(next phase) {
	if !slices.Contains(nextPhases[*p], next) {
		onBadStep(*p, next)
		return
	}
	*p = next
}

// onBadStep does nothing. The tests of this package replace it by a panic.
var onBadStep = func(from, to phase) {}

// hasTurns says whether turns may be left.
func (p phase) hasTurns() bool { return p == serving || p == refusing || p == stopping }

// isClaimed says whether a goroutine has claimed the end.
func (p phase) isClaimed() bool { return p >= stopping }
