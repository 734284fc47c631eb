package commit

import (
	"iter"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file holds the committed states of a ledger. The decider changes them while an entry is being applied. The Ledger methods
// in this file may be called from any goroutine. They read only this replica, so they may return stale values.

// states holds the committed version and value of each state. Application states are in the store, if the ledger has one. All
// other states are in memory. On each change, states also updates the data that is derived from the states.
type states struct {
	memory             *table[StateKey, state]
	store              Store // may be nil
	indexes            sortedIndexes
	derived            derivedQueues
	deletionWatermarks deletionWatermarks
}

type state struct {
	version Attempt
	value   []byte
}

func newStates(store Store, lister Lister) *states {
	s := &states{memory: newTable[StateKey, state](), store: store}
	s.indexes.open(lister, store)
	s.derived.open(s.indexes.rows)
	return s
}

// unreadable is the version of a state that could not be read. It matches no attempt and is not zero, so the state never counts
// as absent.
var unreadable = Attempt{ID: ID{Seq: maxSeq + 1}, N: AllAttempts}

func (s *states) isStored(k StateKey) bool { return s.store != nil && OfApplication(k.State) }

// get reads a state from memory or from the store. If the store fails, the ledger halts.
func (s *states) get(k StateKey) (_ state, ok bool) {
	if !s.isStored(k) {
		return s.memory.get(k)
	}

	v, ok, err := s.store.Get(k)
	if err != nil {
		return state{version: unreadable}, true
	}

	return state{v.Version, v.Bytes}, ok
}

// commit installs one write of an attempt that commits at pos. It retains the value without copying it.
func (s *states) commit(a Attempt, w Write, pos uint64) {
	if w.Delete {
		s.remove(w.Key)
		s.deletionWatermarks.raise(w.Key, pos)
	} else {
		s.put(w.Key, state{version: a, value: w.Value})
	}

	s.derived.queue(w, pos)
}

func (s *states) put(k StateKey, newState state) {
	s.updateIndexes(k, newState.value)
	if s.isStored(k) {
		s.store.Put(k, Value{newState.version, newState.value})
	} else {
		s.memory.put(k, newState)
	}
}

func (s *states) remove(k StateKey) {
	s.updateIndexes(k, nil)
	if s.isStored(k) {
		s.store.Remove(k)
	} else {
		s.memory.remove(k)
	}
}

// updateIndexes is called before a state gets a value. An empty value is in no index.
func (s *states) updateIndexes(k StateKey, value []byte) {
	entriesFor := s.indexes.entriesFuncOf(k)
	if entriesFor == nil {
		return
	}

	var oldEntries, newEntries []Mark
	if old, _ := s.get(k); len(old.value) > 0 {
		oldEntries = entriesFor(old.value)
	}
	if len(value) > 0 {
		newEntries = entriesFor(value)
	}

	s.indexes.replaceEntries(k, oldEntries, newEntries)
}

// err returns the first failure of the store.
func (s *states) err() error {
	if s.store == nil {
		return nil
	}
	return s.store.Err()
}

// close closes the store. It needs no lock, because the field store never changes.
func (s *states) close() {
	if s.store != nil {
		s.store.Close()
	}
}

// systemRecords are the records that the ledger writes itself, outside of any transaction. Their kinds begin with "martinelli.",
// and their state number is wire.PlaceState. So they are kept in memory, appear in no index, and are preserved by the snapshots of
// all releases.
type systemRecords struct{ memory *table[StateKey, state] }

func (s *states) systemRecords() systemRecords { return systemRecords{s.memory} }

// get returns nil if the record is absent.
func (r systemRecords) get(k StateKey) []byte {
	s, _ := r.memory.get(k)
	return s.value
}

func (r systemRecords) has(k StateKey) bool {
	_, ok := r.memory.get(k)
	return ok
}

func (r systemRecords) put(k StateKey, value []byte) { r.memory.put(k, state{value: value}) }

func (r systemRecords) remove(k StateKey) { r.memory.remove(k) }

// move gives a record another key, if it exists. It keeps the version.
func (r systemRecords) move(from, to StateKey) {
	if s, ok := r.memory.get(from); ok {
		r.memory.put(to, s)
		r.memory.remove(from)
	}
}

// Load returns a state's committed version and value, which are zero if the state is absent. The value must not be modified. The
// result reflects what this replica has applied, so a caller that needs the current value must first wait for a position that the
// leader has confirmed. An error comes from the ledger's store.
func (l *Ledger) Load(k StateKey) (version Attempt, value []byte, err error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	s, _ := l.states.get(k)
	return s.version, s.value, l.states.err()
}

// Get is like [Ledger.Load], for states whose read cannot fail: system records, and all states of a ledger without a store.
func (l *Ledger) Get(k StateKey) (version Attempt, value []byte, ok bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()

	s, ok := l.states.get(k)
	if s.version == unreadable {
		panic(l.states.err())
	}

	return s.version, s.value, ok
}

// HasFiles reports whether the ledger has a store whose states have outgrown memory.
func (l *Ledger) HasFiles() bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.states.store != nil && l.states.store.HasFiles()
}

// Close closes the ledger's store, if it has one.
func (l *Ledger) Close() {
	l.mu.RLock()
	s := l.states
	l.mu.RUnlock()
	s.close()
}

// Scan calls each with the application states in r, as of one moment, until each returns false. It does not block Apply. After an
// error, any state may have been skipped.
func (l *Ledger) Scan(r Range, each func(Write) bool) error {
	l.mu.RLock()
	if l.states.store != nil {
		stored := l.states.store.Capture(r)
		l.mu.RUnlock()
		defer stored.Release()
		return stored.Scan(func(k StateKey, v Value) bool { return each(Write{Key: k, Value: v.Bytes}) })
	}
	l.mu.RUnlock()

	all, isComplete, release := l.captureTable()
	defer release()

	if !isComplete { // a restore has just installed a store
		return l.Scan(r, each)
	}

	matching := filterStates(all, func(k StateKey) bool { return OfApplication(k.State) && r.Has(k) })
	if r.Sorted {
		matching = sortedStates(matching)
	}

	matching(func(k StateKey, s state) bool { return each(Write{Key: k, Value: s.value}) })
	return nil
}

// Records calls each with the system records, as of one moment.
func (l *Ledger) Records(each func(Write)) {
	all, _, release := l.captureTable()
	defer release()
	for k, s := range filterStates(all, func(k StateKey) bool { return !OfApplication(k.State) }) {
		each(Write{Key: k, Value: s.value})
	}
}

// States calls each with every application state and system record, as of one moment. If the ledger is halted afterwards, any of
// them may have been skipped.
func (l *Ledger) States(each func(Write)) {
	s := l.Snapshot()
	defer s.Release()
	_ = s.eachState(func(k StateKey, st state) { each(Write{Key: k, Value: st.value}) })
}

// captureTable returns the states that are in memory. isComplete reports whether there are no other states.
func (l *Ledger) captureTable() (_ capturedTable[StateKey, state], isComplete bool, release func()) {
	l.mu.Lock()
	defer l.mu.Unlock()

	table := l.states.memory
	return table.capture(), l.states.store == nil, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		table.release()
	}
}

// Grains returns the application's grains that have a state with the given number. The result may be incomplete if the ledger has
// halted.
func (l *Ledger) Grains(number uint32) (all []wire.ID) {
	_ = l.Scan(Range{Reminders: number == wire.ReminderState}, func(w Write) bool {
		if w.Key.State == number && len(w.Value) > 0 {
			all = append(all, w.Key.Grain)
		}
		return true
	})

	return all
}

func filterStates(v capturedTable[StateKey, state], matches func(StateKey) bool) iter.Seq2[StateKey, state] {
	return func(yield func(StateKey, state) bool) {
		v.all(func(k StateKey, s state) bool { return !matches(k) || yield(k, s) })
	}
}

func sortedStates(all iter.Seq2[StateKey, state]) iter.Seq2[StateKey, state] {
	return sortedByName(all, func(k StateKey) wire.ID { return k.Grain }, StateKey.Compare)
}
