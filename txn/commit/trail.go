package commit

import (
	"context"
	"maps"
	"slices"
)

// Point names a state of a ledger. Ledgers with different pasts have different hashes.
type Point struct{ Pos, Hash uint64 }

// Stage says how far a [TrailStep] brings its block.
type Stage uint8

// A block within one ledger has one step. Any other is prepared at each participant, then concluded at its home, and then
// finished at each participant.
const (
	StageAlone Stage = iota
	StagePrepared
	StageConcluded
	StageFinished
)

// TrailStep is what one command has done for a block. Only blocks that commit get beyond StagePrepared, which writes nothing.
type TrailStep struct {
	Stage  Stage
	Sum    Sum // of a block that spans ledgers
	Writes []Write
}

// Trail hears what a ledger applies. Its methods must return at once, and not use the ledger.
type Trail interface {
	// Begin says that entries follow a point. It comes first, and again after each restore.
	Begin(Point)
	// Add is called for each entry. It may keep keys and values, but not the steps.
	Add(Point, []TrailStep)
}

// SetTrail replaces the trail of the ledger. Nil: it has none.
func (l *Ledger) SetTrail(t Trail) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.trail = t
	l.beginTrail()
}

func (l *Ledger) beginTrail() {
	if l.steps = nil; l.trail != nil {
		l.trail.Begin(Point{l.pos, l.hash})
	}
}

func (l *Ledger) addStep(writes []Write) {
	if l.trail != nil {
		l.steps = append(l.steps, TrailStep{Writes: writes})
	}
}

// stageStep says that the last step is of a block that spans ledgers.
func (l *Ledger) stageStep(stage Stage, sum Sum) {
	if l.trail != nil {
		last := &l.steps[len(l.steps)-1]
		last.Stage, last.Sum = stage, sum
	}
}

func (l *Ledger) tellTrail() {
	if l.trail != nil {
		l.trail.Add(Point{l.pos, l.hash}, l.steps)
		clear(l.steps)
		l.steps = l.steps[:0]
	}
}

// AwaitPrepared returns when all that is prepared now has finished. The error is the cause of ctx.
func (l *Ledger) AwaitPrepared(ctx context.Context) error {
	l.mu.RLock()
	all := slices.Collect(maps.Values(l.spans.prepared))
	l.mu.RUnlock()
	for _, p := range all {
		select {
		case <-p.finished:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}
