package reminder

import (
	"hash/maphash"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// recentReminders tracks the recurring reminders of a slot that were set so recently that its earlier holders, the silos that
// served it before, may not have known them.
//
// A transaction may commit any time after it has set a reminder, and during an upgrade it marks none as unconfirmed (confirm.go).
// A reminder that has just been committed then looks the same in the ledger as one that has ticked and left memory. So the holder
// keeps a hash and the Set time of each reminder that has ticked and left memory. Service.mu guards the fields.
type recentReminders struct {
	since   time.Time        // the earlier holders had seen all commits before it
	ticked  map[uint64]int64 // the Set times of reminders that have ticked, by hashOf; a collision repeats a tick
	methods []uint32         // all methods that were ever added to ticked
}

var hashSeed = maphash.MakeSeed()

func hashOf(grain wire.ID, method uint32) uint64 {
	return maphash.String(hashSeed, grain.Key()) + uint64(method)
}

// isNew reports whether a reminder that is not in memory has never ticked. If the slot's stored progress names the reminder
// individually, that overrides the result.
func (n *recentReminders) isNew(e *entry) bool {
	return !isKnownAt(n.since, e) && n.ticked[hashOf(e.grain, e.Method)] != e.Set.UnixNano()
}

// remember is called for an entry that leaves memory. It records the entry if it was set recently and has ticked, or is ticking now.
func (n *recentReminders) remember(e *entry) {
	if !strings.HasPrefix(e.row.List, recurringIndex) || isKnownAt(n.since, e) || !e.busy && !e.deliveredUpTo.After(e.Set) {
		return
	}

	if n.ticked == nil {
		n.ticked = map[uint64]int64{}
	}

	n.ticked[hashOf(e.grain, e.Method)] = e.Set.UnixNano()
	if !slices.Contains(n.methods, e.Method) {
		n.methods = append(n.methods, e.Method)
	}
}

// keepOnly forgets the reminders of a grain that are not in stored.
func (n *recentReminders) keepOnly(grain wire.ID, stored wire.Reminders) {
	for _, method := range n.methods {
		if !slices.ContainsFunc(stored, func(r wire.Reminder) bool { return r.Method == method }) {
			delete(n.ticked, hashOf(grain, method))
		}
	}
}
