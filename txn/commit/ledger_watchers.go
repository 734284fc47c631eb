package commit

import (
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// watchers holds the listeners that are notified of the writes of transactions: see [Ledger.Watch], [Ledger.WatchWrites] and
// [Ledger.SetTrail]. They are local to one replica, and survive a restore. The zero value is empty.
type watchers struct {
	watched       uint32 // the state number whose writes are reported to watch
	watch         func(grain wire.ID)
	writeWatchers []*func([]Write)
	entryListener Trail
	steps         []TrailStep // of the entry that is being applied, if there is an entry listener
}

func (w *watchers) setWatch(number uint32, f func(grain wire.ID)) {
	w.watched = number
	w.watch = f
}

func (w *watchers) addWriteWatcher(f *func([]Write)) { w.writeWatchers = append(w.writeWatchers, f) }

func (w *watchers) removeWriteWatcher(f *func([]Write)) {
	w.writeWatchers = slices.DeleteFunc(w.writeWatchers, func(g *func([]Write)) bool { return g == f })
}

// notifyState is called for each state that a transaction has written.
func (w *watchers) notifyState(k StateKey) {
	if w.watch != nil && k.State == w.watched {
		w.watch(k.Grain)
	}
}

// notifyWrites is called with all writes of a transaction.
func (w *watchers) notifyWrites(writes []Write) {
	for _, f := range w.writeWatchers {
		(*f)(writes)
	}
}

// notifyRestored is called when a snapshot has replaced all states.
func (w *watchers) notifyRestored(at Point) {
	w.notifyWrites(nil)
	w.setEntryListener(w.entryListener, at)
	if w.watch != nil {
		w.watch(wire.ID{})
	}
}

// Watch registers f to be called with the grain whenever a state with the given number is written, and with the zero ID when the
// ledger is restored. f must not block or call the ledger.
func (l *Ledger) Watch(number uint32, f func(grain wire.ID)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.watchers.setWatch(number, f)
}

// WatchWrites registers f to be called with the writes of each decision that commits, and with nil when the ledger is restored,
// until cancel is called. f must not block, retain the writes, or call the ledger.
func (l *Ledger) WatchWrites(f func([]Write)) (cancel func()) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.watchers.addWriteWatcher(&f)
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.watchers.removeWriteWatcher(&f)
	}
}
