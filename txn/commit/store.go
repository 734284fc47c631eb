package commit

import "github.com/martinelli-go/martinelli/grains/wire"

// Store keeps the application's states for one ledger, so that they need not fit into memory. The ledger keeps the system records
// itself: see [OfApplication].
//
// The ledger never calls Put, Remove or Checkpoint concurrently with another method. A store makes nothing durable by itself.
type Store interface {
	Rows
	// Get does not retain the key. The bytes that it returns must not be modified.
	Get(StateKey) (v Value, ok bool, err error)
	// Put retains the key and the bytes. It may wait for the disk.
	Put(StateKey, Value)
	Remove(StateKey)
	// Capture returns the states in a range as they are now.
	Capture(Range) Captured
	// Checkpoint begins to write all states and rows, as of this moment, into files.
	Checkpoint() Checkpoint
	// HasFiles reports whether the states have outgrown memory.
	HasFiles() bool
	// Err returns the first failure of a read or a write. The store is unusable afterwards.
	Err() error
	// Close drops the states, once all captures and checkpoints are released.
	Close()
}

// Captured holds states of a [Store] as of one moment.
type Captured interface {
	// Scan calls each in the order of [StateKey.Compare], until each returns false. each may retain its arguments.
	Scan(each func(StateKey, Value) bool) error
	Release()
}

// Checkpoint is the files of a [Store] at one moment.
type Checkpoint interface {
	// MoveTo waits until the files are durable, and renames their directory to dir.
	MoveTo(dir string) error
	Release()
}

// OfApplication reports whether the states with a given number are fields, journals or reminders of grains. All other states are
// system records, which silos store for their own use.
func OfApplication(number uint32) bool {
	_, isSegment := wire.JournalOf(number)
	return isSegment || number != SlotState && number <= wire.ReminderState
}

// Range selects application states. The zero value selects all of them.
type Range struct {
	// Kinds reports whether a kind is selected. It must not block.
	Kinds func(kind string) bool
	// From is the lowest selected key within each kind.
	From string
	// Reminders selects only the states of wire.ReminderState.
	Reminders bool
	// Sorted asks for the order of [StateKey.Compare].
	Sorted bool
}

// OfKind selects the states of one kind.
func OfKind(kind string) Range { return Range{Kinds: func(k string) bool { return k == kind }} }

// Has reports whether a state of the application is in the range.
func (r Range) Has(k StateKey) bool {
	return (!r.Reminders || k.State == wire.ReminderState) && k.Grain.Key() >= r.From && (r.Kinds == nil || r.Kinds(k.Grain.Kind()))
}
