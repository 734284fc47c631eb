package reminder

import (
	"hash/maphash"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// newcomers tracks the recurring reminders of a slot that its earlier holders may not have known.
//
// A block may commit any time after it has set a reminder, and during an upgrade it marks none as unconfirmed (confirm.go).
// A reminder that has just been committed then looks the same in the ledger as one that has ticked and left memory. So the
// holder keeps two numbers for each reminder of the second sort. Service.mu guards it.
type newcomers struct {
	since   time.Time        // the earlier holders had heard of all commits before it
	ticked  map[uint64]int64 // when they were set, by hashOf. A collision repeats a tick
	methods []uint32         // all that were ever entered in ticked
}

var hashSeed = maphash.MakeSeed()

func hashOf(grain wire.ID, method uint32) uint64 {
	return maphash.String(hashSeed, grain.Key()) + uint64(method)
}

// isNew says that a reminder outside of memory has had no tick, unless the progress names it.
func (n *newcomers) isNew(e *entry) bool {
	return !knows(n.since, e) && n.ticked[hashOf(e.grain, e.Method)] != e.Set.UnixNano()
}

// remember is called for an entry that leaves memory. It notes the entry if that is a newcomer and has ticked, or is ticking
// now.
func (n *newcomers) remember(e *entry) {
	if !strings.HasPrefix(e.mark.List, roundList) || knows(n.since, e) || !e.busy && !e.after.After(e.Set) {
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

// keepOnly forgets the reminders of a grain that are not in set.
func (n *newcomers) keepOnly(grain wire.ID, set wire.Reminders) {
	for _, method := range n.methods {
		if !slices.ContainsFunc(set, func(r wire.Reminder) bool { return r.Method == method }) {
			delete(n.ticked, hashOf(grain, method))
		}
	}
}
