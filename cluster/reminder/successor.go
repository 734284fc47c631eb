package reminder

import "github.com/martinelli-go/martinelli/grains/wire"

// While a ledger does not answer, as during an election, its grains leave memory although their slots stay on this silo. A tick
// that is running then may still run when its reminder is loaded again. The new entry, the reminder's state in memory, must not
// deliver that tick a second time. So it becomes the successor of the old entry: it counts as busy, and recordResult gives it the
// result of the old entry's attempt.

// reminderKey identifies a reminder among those of all grains.
type reminderKey struct {
	grain wire.ID
	name  name
}

func (e *entry) key() reminderKey { return reminderKey{e.grain, e.name()} }

// droppedTicks holds the dropped entries whose ticks still run, and that have no successor yet. Service.mu guards it.
type droppedTicks map[reminderKey]*entry

// remember records an entry that is being dropped, if its tick runs.
func (d droppedTicks) remember(e *entry) {
	if e.busy && !e.Post && !e.IsAlwaysActive() { // Post marks a durable call
		d[e.key()] = e
	}
}

// forget is called when the attempt of a dropped entry has ended.
func (d droppedTicks) forget(e *entry) {
	if d[e.key()] == e {
		delete(d, e.key())
	}
}

// hasPredecessor reports whether a tick of a new entry's reminder still runs. A tick from before a move of the slot does not count,
// because another silo has taken it over.
func (d droppedTicks) hasPredecessor(e *entry) bool {
	old := d[e.key()]

	return old != nil && old.slot.token == e.slot.token // the fencing token changes when the slot moves
}

// link makes a new entry the successor of its predecessor.
func (d droppedTicks) link(e *entry) {
	d[e.key()].successor = e
	delete(d, e.key())
}
