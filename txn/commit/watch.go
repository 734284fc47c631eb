package commit

import (
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Watch has f called with the grain whenever a state of that number was written, and with the zero ID when the ledger was
// restored. f must return at once, and not use the ledger.
func (l *Ledger) Watch(number uint32, f func(grain wire.ID)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.watched, l.watch = number, f
}

// Grains returns the grains of the application that have a state of that number, or some of them if the ledger has halted.
func (l *Ledger) Grains(number uint32) (all []wire.ID) {
	_ = l.Scan(Range{Reminders: number == wire.ReminderState}, func(w Write) bool {
		if w.Key.State == number && len(w.Value) > 0 {
			all = append(all, w.Key.Grain)
		}
		return true
	})
	return all
}

// WatchWrites has f called with the writes of each decision that commits, and with nil when the ledger was restored, until
// cancel is called. f must return at once, keep nothing, and not use the ledger.
func (l *Ledger) WatchWrites(f func([]Write)) (cancel func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.writers = append(l.writers, &f)
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.writers = slices.DeleteFunc(l.writers, func(g *func([]Write)) bool { return g == &f })
	}
}

func (l *Ledger) tellWrites(writes []Write) {
	for _, f := range l.writers {
		(*f)(writes)
	}
}
