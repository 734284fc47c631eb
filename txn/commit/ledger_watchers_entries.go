package commit

// An entry listener (Trail) receives the writes of each entry, with the ledger's position and hash. The silo's change feeds
// install it (cluster/silo/internal/feeds). The decider adds steps while an entry is being applied, and Apply delivers them at
// the end.

// Point identifies a point in a ledger's history. Ledgers with different histories have different hashes.
type Point struct{ Pos, Hash uint64 }

// Stage is the phase of the commit protocol that a [TrailStep] represents.
type Stage uint8

// A transaction within one ledger has one step. Any other transaction is prepared at each participant, then concluded at its
// coordinating ledger, and then finished at each participant.
const (
	StageAlone Stage = iota
	StagePrepared
	StageConcluded
	StageFinished
)

// TrailStep is what one command has done for a transaction. Only transactions that commit get beyond StagePrepared, which writes
// nothing.
type TrailStep struct {
	Stage  Stage
	Sum    Sum // only for a transaction that spans ledgers
	Writes []Write
}

// Trail is notified of each entry that a ledger applies. Its methods must not block or call the ledger.
type Trail interface {
	// Begin announces the point that the next entries follow. It is called first, and again after each restore.
	Begin(Point)
	// Add is called for each entry. It may retain keys and values, but not the steps.
	Add(Point, []TrailStep)
}

// SetTrail replaces the entry listener of the ledger. A nil t removes it.
func (l *Ledger) SetTrail(t Trail) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.watchers.setEntryListener(t, l.progress.point())
}

// setEntryListener installs an entry listener, which may be nil, and starts it at the given point.
func (w *watchers) setEntryListener(t Trail, at Point) {
	w.entryListener = t
	w.steps = nil
	if t != nil {
		t.Begin(at)
	}
}

// addStep records what a command has written.
func (w *watchers) addStep(writes []Write) {
	if w.entryListener != nil {
		w.steps = append(w.steps, TrailStep{Writes: writes})
	}
}

// setLastStage marks the last step as belonging to a transaction that spans ledgers.
func (w *watchers) setLastStage(stage Stage, sum Sum) {
	if w.entryListener != nil {
		last := &w.steps[len(w.steps)-1]
		last.Stage = stage
		last.Sum = sum
	}
}

// notifyEntryListener is called at the end of each entry.
func (w *watchers) notifyEntryListener(at Point) {
	if w.entryListener != nil {
		w.entryListener.Add(at, w.steps)
		clear(w.steps)
		w.steps = w.steps[:0]
	}
}
