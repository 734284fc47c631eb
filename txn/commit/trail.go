package commit

// A Trail is a listener that gets the writes of each entry, with the ledger's position and hash. The silo's change feeds set
// it (cluster/silo/internal/feeds). The decider adds steps while an entry is applied, and Apply passes them on at the end.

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
	l.watchers.setTrail(t, l.progress.point())
}

// setTrail has a trail begin at a point. The trail may be nil.
func (w *watchers) setTrail(t Trail, at Point) {
	w.trail = t
	w.steps = nil
	if t != nil {
		t.Begin(at)
	}
}

// addStep notes what a command has written.
func (w *watchers) addStep(writes []Write) {
	if w.trail != nil {
		w.steps = append(w.steps, TrailStep{Writes: writes})
	}
}

// stageStep says that the last step is of a block that spans ledgers.
func (w *watchers) stageStep(stage Stage, sum Sum) {
	if w.trail != nil {
		last := &w.steps[len(w.steps)-1]
		last.Stage = stage
		last.Sum = sum
	}
}

// tellTrail is called at the end of each entry.
func (w *watchers) tellTrail(at Point) {
	if w.trail != nil {
		w.trail.Add(at, w.steps)
		clear(w.steps)
		w.steps = w.steps[:0]
	}
}
