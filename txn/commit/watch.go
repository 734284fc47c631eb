package commit

import (
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// watchers are those who hear of what blocks write: see [Ledger.Watch], [Ledger.WatchWrites] and [Ledger.SetTrail]. They belong to
// one replica, and stay when it is restored. The zero value has none.
type watchers struct {
	watched uint32 // the number of the states of which watch hears
	watch   func(grain wire.ID)
	writers []*func([]Write)
	trail   Trail
	steps   []TrailStep // of the entry that is being applied, if there is a trail
}

func (w *watchers) setWatch(number uint32, f func(grain wire.ID)) {
	w.watched = number
	w.watch = f
}

func (w *watchers) addWriter(f *func([]Write)) { w.writers = append(w.writers, f) }

func (w *watchers) removeWriter(f *func([]Write)) {
	w.writers = slices.DeleteFunc(w.writers, func(g *func([]Write)) bool { return g == f })
}

// tellState is called for each state that a block has written.
func (w *watchers) tellState(k StateKey) {
	if w.watch != nil && k.State == w.watched {
		w.watch(k.Grain)
	}
}

// tellWrites is called with all writes of a block.
func (w *watchers) tellWrites(writes []Write) {
	for _, f := range w.writers {
		(*f)(writes)
	}
}

// tellRestored is called when a snapshot has replaced all states.
func (w *watchers) tellRestored(at Point) {
	w.tellWrites(nil)
	w.setTrail(w.trail, at)
	if w.watch != nil {
		w.watch(wire.ID{})
	}
}

// Watch has f called with the grain whenever a state of that number was written, and with the zero ID when the ledger was
// restored. f must return at once, and not use the ledger.
func (l *Ledger) Watch(number uint32, f func(grain wire.ID)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.watchers.setWatch(number, f)
}

// WatchWrites has f called with the writes of each decision that commits, and with nil when the ledger was restored, until
// cancel is called. f must return at once, keep nothing, and not use the ledger.
func (l *Ledger) WatchWrites(f func([]Write)) (cancel func()) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.watchers.addWriter(&f)
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.watchers.removeWriter(&f)
	}
}
