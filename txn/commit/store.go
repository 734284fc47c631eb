package commit

import "github.com/martinelli-go/martinelli/grains/wire"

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
