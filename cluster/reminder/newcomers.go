package reminder

import (
	"hash/maphash"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// newcomers are the recurring reminders of a slot that its earlier holders may not have known. A block may commit any time after
// it has set one, and marks none as unconfirmed during an upgrade. Then the ledger cannot tell one that has just come from one
// that has ticked and left memory. The holder keeps two numbers for each of the latter. Service.mu guards it.
type newcomers struct {
	since   time.Time        // the earlier holders had heard of all commits before it
	ticked  map[uint64]int64 // when they were set, by hashOf. A collision repeats a tick
	methods []uint32         // that ticked has had
}

var hashSeed = maphash.MakeSeed()

func hashOf(grain wire.ID, method uint32) uint64 {
	return maphash.String(hashSeed, grain.Key()) + uint64(method)
}

// isNew says that a reminder outside of memory has had no tick, unless the progress names it.
func (n *newcomers) isNew(e *entry) bool {
	return !knows(n.since, e) && n.ticked[hashOf(e.grain, e.Method)] != e.Set.UnixNano()
}

// remember is for an entry that leaves memory.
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

// keepOnly forgets the other reminders of a grain.
func (n *newcomers) keepOnly(grain wire.ID, set wire.Reminders) {
	for _, method := range n.methods {
		if !slices.ContainsFunc(set, func(r wire.Reminder) bool { return r.Method == method }) {
			delete(n.ticked, hashOf(grain, method))
		}
	}
}
