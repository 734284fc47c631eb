package ledgers

import (
	"sync"
	"sync/atomic"
	"time"
)

// Gate pauses the ledger at a position while a backup captures the data of all silos at that position. Changes that one silo has
// applied reach the variables of the others, so no silo may be ahead of that position. The zero value is open.
//
// FSM.Apply calls beforeApply and afterApply around each entry, and package backups calls the exported methods. Transactions wait
// while a backup holds the gate closed, so it opens by itself after a timeout. A backup takes these steps on each silo:
//
//  1. Hold stops the ledger, and returns the position that it has reached.
//  2. Advance lets the ledger continue to the position that the backup has chosen for all silos.
//  3. The silo captures its data there, and asks Holds whether the gate has stayed closed meanwhile.
//  4. Open lets the ledger continue.
type Gate struct {
	lastStarted atomic.Uint64 // the last position whose application has started
	held        atomic.Bool

	mu      sync.Mutex
	holder  uint64 // the backup that holds it
	upTo    uint64 // the last position that may be applied
	changed chan struct{}
	timer   *time.Timer
}

// beforeApply waits until a position may be applied.
func (g *Gate) beforeApply(pos uint64) {
	g.lastStarted.Store(pos)
	for g.held.Load() {
		g.mu.Lock()
		changed := g.changed
		mayApply := !g.held.Load() || pos <= g.upTo
		g.mu.Unlock()

		if mayApply {
			return
		}

		<-changed
	}
}

// afterApply signals that an entry has been applied.
func (g *Gate) afterApply() {
	if g.held.Load() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.broadcast()
	}
}

// broadcast wakes the goroutines that wait for a change. g.mu is held.
func (g *Gate) broadcast() {
	if g.changed != nil {
		close(g.changed)
	}
	g.changed = make(chan struct{})
}

// Hold keeps further entries from being applied for the duration d, and returns the last position that has started. ok is false
// while another backup holds the gate. A second call returns the same position: the entry that is waiting at the gate stays
// there.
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
	if !g.held.Swap(true) { // set before lastStarted is read, so that any entry that starts later sees it
		g.upTo = g.lastStarted.Load()
	}

	g.timer = time.AfterFunc(d, func() { g.Open(holder) })
	g.broadcast()
	return g.upTo, true
}

// Advance lets the ledger continue to a position. It returns false if that backup does not hold the gate, or if the gate has
// already allowed a later position.
func (g *Gate) Advance(holder, pos uint64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()

	if !g.held.Load() || g.holder != holder || g.upTo > pos {
		return false
	}

	g.upTo = pos
	g.broadcast()
	return true
}

// Holds reports whether a backup still holds the gate. It also returns a channel that is closed when the gate's state changes, or
// an entry has been applied.
func (g *Gate) Holds(holder uint64) (bool, <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.changed == nil {
		g.changed = make(chan struct{})
	}

	return g.held.Load() && g.holder == holder, g.changed
}

// Open lets everything pass, if that backup holds the gate. It returns the last position that the gate has allowed. held is false
// if the gate was already open.
func (g *Gate) Open(holder uint64) (upTo uint64, held bool) {
	g.mu.Lock()
	defer g.mu.Unlock()

	if !g.held.Load() || g.holder != holder {
		return 0, false
	}

	g.held.Store(false)
	g.timer.Stop()
	g.broadcast()

	return g.upTo, true
}
