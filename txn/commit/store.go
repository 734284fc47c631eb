package commit

import (
	"iter"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Store keeps the states of an application for one ledger, so that they need not fit into memory. The ledger keeps the records
// of silos itself: see [OfApplication].
//
// The ledger never calls Put, Remove or Checkpoint beside another method. A store makes nothing durable by itself.
type Store interface {
	Rows
	// Get keeps no memory of the key. Nobody changes the bytes that it returns.
	Get(StateKey) (v Value, ok bool, err error)
	// Put keeps the key and the bytes. It may wait for a disk.
	Put(StateKey, Value)
	Remove(StateKey)
	// Capture returns some states as they are now.
	Capture(Range) Captured
	// Checkpoint begins to put all states and rows of this moment into files.
	Checkpoint() Checkpoint
	// HasFiles says that the states have outgrown memory.
	HasFiles() bool
	// Err is the first failure of a read or a write. The store is of no use afterwards.
	Err() error
	// Close drops the states, once all captures and checkpoints are released.
	Close()
}

// Captured is states of a [Store] at one moment.
type Captured interface {
	// Scan calls each in the order of [StateKey.Compare], until that returns false. Each may keep what it gets.
	Scan(each func(StateKey, Value) bool) error
	Release()
}

// Checkpoint is the files of a [Store] at one moment.
type Checkpoint interface {
	// MoveTo waits until the files are durable, and gives their directory another name.
	MoveTo(dir string) error
	Release()
}

// OfApplication says whether the states of a number are fields, journals or reminders of grains. The others are records of silos.
func OfApplication(number uint32) bool {
	_, isSegment := wire.JournalOf(number)
	return isSegment || number != SlotState && number <= wire.ReminderState
}

// Range selects states of the application. The zero value has all.
type Range struct {
	// Kinds says which kinds count. It must return at once.
	Kinds func(kind string) bool
	// From is the least key within each kind.
	From string
	// Reminders selects only the states of wire.ReminderState.
	Reminders bool
	// Sorted asks for the order of [StateKey.Compare].
	Sorted bool
}

// OfKind selects the states of one kind.
func OfKind(kind string) Range { return Range{Kinds: func(k string) bool { return k == kind }} }

// Has says whether a state of the application is in the range.
func (r Range) Has(k StateKey) bool {
	return (!r.Reminders || k.State == wire.ReminderState) && k.Grain.Key() >= r.From && (r.Kinds == nil || r.Kinds(k.Grain.Kind()))
}

// unreadable is the version of a state whose read has failed. No attempt has that name, so the state never counts as absent.
var unreadable = Attempt{ID: ID{Seq: maxSeq + 1}, N: AllAttempts}

func (l *Ledger) isStored(k StateKey) bool { return l.store != nil && OfApplication(k.State) }

// state reads one, wherever it is kept. After a failure the ledger has halted.
func (l *Ledger) state(k StateKey) (_ state, ok bool) {
	if !l.isStored(k) {
		return l.states.get(k)
	}
	v, ok, err := l.store.Get(k)
	if err != nil {
		return state{version: unreadable}, true
	}
	return state{v.Version, v.Bytes}, ok
}

func (l *Ledger) putState(k StateKey, s state) {
	if l.relist(k, s.value); l.isStored(k) {
		l.store.Put(k, Value{s.version, s.value})
	} else {
		l.states.put(k, s)
	}
}

func (l *Ledger) removeState(k StateKey) {
	if l.relist(k, nil); l.isStored(k) {
		l.store.Remove(k)
	} else {
		l.states.remove(k)
	}
}

// Load returns a state's committed version and value, which are zero where it is absent. Nobody changes the value's
// bytes. It tells what this replica has applied: a load that must be current first waits for a position that the leader
// confirmed. The error is that of the ledger's store.
func (l *Ledger) Load(k StateKey) (version Attempt, value []byte, err error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	s, _ := l.state(k)
	return s.version, s.value, l.storeErr()
}

// Get is [Ledger.Load] for what cannot fail to be read: records of silos, and all states of a ledger without a store.
func (l *Ledger) Get(k StateKey) (version Attempt, value []byte, ok bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	s, ok := l.state(k)
	if s.version == unreadable {
		panic(l.storeErr())
	}
	return s.version, s.value, ok
}

func (l *Ledger) storeErr() error {
	if l.store == nil {
		return nil
	}
	return l.store.Err()
}

// HasFiles says whether the ledger has a store whose states have outgrown memory.
func (l *Ledger) HasFiles() bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.store != nil && l.store.HasFiles()
}

// Close closes the ledger's store, if it has one.
func (l *Ledger) Close() {
	l.mu.RLock()
	store := l.store
	l.mu.RUnlock()
	if store != nil {
		store.Close()
	}
}

// Scan calls each with some states of the application, as of one moment, until that returns false. Entries are applied meanwhile.
// After an error it may have left out any.
func (l *Ledger) Scan(r Range, each func(Write) bool) error {
	l.mu.RLock()
	if l.store != nil {
		stored := l.store.Capture(r)
		l.mu.RUnlock()
		defer stored.Release()
		return stored.Scan(func(k StateKey, v Value) bool { return each(Write{Key: k, Value: v.Bytes}) })
	}
	l.mu.RUnlock()
	all, whole, release := l.captureTable()
	defer release()
	if !whole { // a restore has just brought a store
		return l.Scan(r, each)
	}
	states := only(all, func(k StateKey) bool { return OfApplication(k.State) && r.Has(k) })
	if r.Sorted {
		states = sortedStates(states)
	}
	states(func(k StateKey, s state) bool { return each(Write{Key: k, Value: s.value}) })
	return nil
}

// Records calls each with the records of silos, as of one moment.
func (l *Ledger) Records(each func(Write)) {
	all, _, release := l.captureTable()
	defer release()
	for k, s := range only(all, func(k StateKey) bool { return !OfApplication(k.State) }) {
		each(Write{Key: k, Value: s.value})
	}
}

// States calls each with every state and record, as of one moment. If the ledger has halted afterwards, it may have left out any.
func (l *Ledger) States(each func(Write)) {
	s := l.Snapshot()
	defer s.Release()
	_ = s.eachState(func(k StateKey, st state) { each(Write{Key: k, Value: st.value}) })
}

// captureTable returns the states that are in no store. Whole says that there are no others.
func (l *Ledger) captureTable() (_ view[StateKey, state], whole bool, release func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	table := l.states
	return table.capture(), l.store == nil, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		table.release()
	}
}

func only(v view[StateKey, state], has func(StateKey) bool) iter.Seq2[StateKey, state] {
	return func(yield func(StateKey, state) bool) {
		v.all(func(k StateKey, s state) bool { return !has(k) || yield(k, s) })
	}
}

func sortedStates(all iter.Seq2[StateKey, state]) iter.Seq2[StateKey, state] {
	return sortedByName(all, func(k StateKey) wire.ID { return k.Grain }, StateKey.Compare)
}
