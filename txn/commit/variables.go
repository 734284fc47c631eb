package commit

import (
	"io"
	"iter"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file is the ledger's side of variables. Blocks (effects.go), hand-ins and regions all end in publish, which queues a
// delta for Drain, and keeps it in the outbox and in the recent past. The silo calls Drain after each Apply, to bring the
// deltas to the replicas of the variables.

// Actor is the replica id under which the ledger changes variables that are not global.
const Actor crdt.Actor = 1

// variables is what the ledger keeps of the variables that it changes. Their states are at their replicas. The ledger turns
// operations into deltas under its own actor, and keeps the deltas until the replicas have them.
type variables struct {
	config   *Config
	progress *progress
	faults   *faults
	variableHooks

	own    *table[wire.ID, []byte] // what the ledger's actor needs to make the next delta
	kinds  map[string]bool         // of the variables that have been in own
	fresh  []Delta                 // made and not yet drained
	outbox outbox
	past   past

	// restored is the position up to which the outbox's rows have deltas of a snapshot that are not drained yet, or 0.
	restored uint64

	// These save allocations while an operation is applied.
	lentPast operationPast
	copies   byteCopier
}

// variableHooks are all that the parts for blocks know of the other parts.
type variableHooks struct {
	// closedAt returns the position from which a variable takes no operations, or 0. It must depend on the log alone.
	closedAt func(wire.ID) uint64
	// actorOf returns the actor under which the ledger changes a variable. That is Actor unless the variable is global.
	actorOf func(wire.ID) crdt.Actor
	// onDelta hears of each new delta. It must not change the replicated state.
	onDelta func(Delta)
	// onGlobal hears of all deltas that one block has made of global variables, if there are any.
	onGlobal func([]GlobalChange)
}

func newVariables(c *Config, p *progress, f *faults, spilled spill, hooks variableHooks) *variables {
	return &variables{
		config: c, progress: p, faults: f, variableHooks: hooks,
		own: newTable[wire.ID, []byte](), kinds: map[string]bool{}, outbox: newOutbox(c.Silos, f, spilled),
	}
}

// ownOf returns what the ledger's actor keeps of a variable. It is nil at first.
func (v *variables) ownOf(id wire.ID) []byte {
	own, _ := v.own.get(id)
	return own
}

// putOwn replaces what the ledger's actor keeps of a variable.
func (v *variables) putOwn(id wire.ID, own []byte) {
	v.own.put(id, own)
	v.kinds[id.Kind()] = true
}

// ownedOf returns the variables of some kinds for which the ledger's actor keeps something, sorted. It looks at all.
func (v *variables) ownedOf(kinds func(string) bool) (ids []wire.ID) {
	defer v.own.release()

	for id := range v.own.capture().all {
		if kinds(id.Kind()) {
			ids = append(ids, id)
		}
	}

	slices.SortFunc(ids, compareID)
	return ids
}

// forgetOwn is for a variable that gets another actor.
func (v *variables) forgetOwn(id wire.ID) { v.own.remove(id) }

// commit makes the effects of a decision take place.
func (v *variables) commit(e effects) {
	if len(e.global) > 0 {
		v.onGlobal(e.global)
	}

	if e.one {
		if v.keepsOwn(e.delta.Variable, e.delta.Bytes) {
			v.putOwn(e.delta.Variable, e.newOwn)
		}
		if len(e.delta.Bytes) > 0 {
			v.publish(e.delta)
		}

		return
	}

	if len(e.own) > 0 {
		for _, id := range slices.SortedFunc(maps.Keys(e.own), compareID) {
			v.putOwn(id, e.own[id])
		}
	}

	for _, d := range e.deltas {
		v.publish(d)
	}
}

// publish sends a new delta on its way to the replicas, and records it for later operations.
func (v *variables) publish(d Delta) {
	v.fresh = append(v.fresh, d)
	v.outbox.add(d)
	v.past.add(d)
	v.onDelta(d)
}

// announceRemoval has [Ledger.Drain] tell that a variable is deleted.
func (v *variables) announceRemoval(id wire.ID) {
	v.fresh = append(v.fresh, Delta{Pos: v.progress.pos, Variable: id})
}

// remove drops all that is kept of a variable, except for deltas that are not drained yet.
func (v *variables) remove(id wire.ID) {
	v.own.remove(id)
	v.outbox.remove(id)
	v.past.remove(id)
}

// reusedDeltas is the longest list of deltas whose memory is used again.
const reusedDeltas = 1 << 12

// takeFresh returns the deltas that are not drained yet. They are valid until the next entry is applied.
func (v *variables) takeFresh() []Delta {
	fresh := v.fresh
	v.fresh = nil
	if cap(fresh) <= reusedDeltas {
		v.fresh = fresh[:0]
	}

	return fresh
}

// Drain gives f every delta made since the last call, in log order, and after a [Ledger.Restore] all
// that are still kept. Call it after each Apply, on the goroutine that applies: what is not drained
// stays in memory. A delta may come again after a restart; joining it twice does no harm. One without bytes says that
// its variable is deleted: see also [UnnamedTag].
func (l *Ledger) Drain(f func(Delta)) {
	l.mu.Lock()
	fresh := l.variables.takeFresh()
	restored := l.variables.restored
	l.variables.restored = 0
	l.mu.Unlock()

	if restored > 0 {
		l.drainRestored(restored, f)
	}

	for _, d := range fresh {
		f(d)
	}
	clear(fresh)
}

// drainRestored gives f the deltas of the outbox up to a position. It pulls them, so that f is not passed to the store. That
// would move f and its variables to the heap in every call of Drain.
func (l *Ledger) drainRestored(restored uint64, f func(Delta)) {
	next, stop := iter.Pull(func(yield func(Delta) bool) {
		_ = l.EachOwed(0, func(d Delta) error { // a failure of the store halts the ledger
			if d.Pos <= restored && !yield(d) {
				return io.EOF
			}

			return nil
		})
	})
	defer stop()

	for d, ok := next(); ok; d, ok = next() {
		f(d)
	}
}

// Changed says whether a block has ever changed a variable of a kind.
func (l *Ledger) Changed(kind string) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.variables.kinds[kind]
}

// Keeps returns what the ledger keeps to make the next delta of a variable, and its position. The bytes must not be changed.
func (l *Ledger) Keeps(variable wire.ID) (own []byte, pos uint64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.variables.ownOf(variable), l.progress.pos
}
