package ledgers

import (
	"sync"
	"sync/atomic"
	"time"
)

// Gate holds the ledger at a position while a backup captures what all silos have there. What one silo has applied
// reaches the variables of the others, so none may be ahead of the capture. Its zero value is open.
//
// FSM.Apply calls pass and passed around each entry, and package backups calls the exported methods. Blocks wait while the
// gate is held, so it opens by itself after a while. A backup takes these steps on each silo:
//
//  1. Hold stops the ledger, and returns the position that it has reached.
//  2. Advance lets the ledger go on to the position that the backup has chosen for all silos.
//  3. The silo captures its data there, and asks Holds whether the gate has stayed closed meanwhile.
//  4. Open lets the ledger go on.
type Gate struct {
	begun atomic.Uint64 // the last position that has begun to be applied
	held  atomic.Bool

	mu      sync.Mutex
	holder  uint64 // the backup that holds it
	upTo    uint64 // what may be applied
	changed chan struct{}
	timer   *time.Timer
}

// pass waits until a position may be applied.
func (g *Gate) pass(pos uint64) {
	g.begun.Store(pos)
	for g.held.Load() {
		g.mu.Lock()
		wait := g.changed
		free := !g.held.Load() || pos <= g.upTo
		g.mu.Unlock()

		if free {
			return
		}

		<-wait
	}
}

// passed says that the position has been applied.
func (g *Gate) passed() {
	if g.held.Load() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.tell()
	}
}

// tell wakes who waits for a change; mu is held.
func (g *Gate) tell() {
	if g.changed != nil {
		close(g.changed)
	}
	g.changed = make(chan struct{})
}

// Hold lets no further entry begin for the time d, and returns the last position that has begun. ok is false while another
// backup holds the gate. A second call returns the same position: the entry that waits at the gate stays there.
func (g *Gate) Hold(holder uint64, d time.Duration) (pos uint64, ok bool) {
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.held.Load() && g.holder != holder {
		return 0, false
	}

	if g.timer != nil {
		g.timer.Stop()
	}

	g.holder = holder
	if !g.held.Swap(true) { // before begun is read: an entry that begins after that sees it
		g.upTo = g.begun.Load()
	}

	g.timer = time.AfterFunc(d, func() { g.Open(holder) })
	g.tell()
	return g.upTo, true
}

// Advance lets the ledger go on to a position. It returns false if that backup does not hold the gate, or if the gate has
// already allowed a later position.
func (g *Gate) Advance(holder, pos uint64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()

	if !g.held.Load() || g.holder != holder || g.upTo > pos {
		return false
	}

	g.upTo = pos
	g.tell()
	return true
}

// Holds says whether a backup still holds the gate, and returns a channel that is closed when that or what was applied
// changes.
func (g *Gate) Holds(holder uint64) (bool, <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.changed == nil {
		g.changed = make(chan struct{})
	}

	return g.held.Load() && g.holder == holder, g.changed
}

// Open lets everything pass, if that backup holds the gate. It returns the last position that the gate has allowed. held is
// false if the gate had opened before.
func (g *Gate) Open(holder uint64) (upTo uint64, held bool) {
	g.mu.Lock()
	defer g.mu.Unlock()

	if !g.held.Load() || g.holder != holder {
		return 0, false
	}

	g.held.Store(false)
	g.timer.Stop()
	g.tell()

	return g.upTo, true
}
