package commit

import (
	"io"
	"iter"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file is the ledger's side of variables. Transactions (variables_effects.go), pushes and regions all end in publish, which queues a
// delta for Drain, and keeps it in the outbox and among the recent deltas. The silo calls Drain after each Apply, to deliver the
// deltas to the replicas of the variables.

// Actor is the replica id under which the ledger changes variables that are not global.
const Actor crdt.Actor = 1

// variables holds the ledger's data for the variables that it changes. Their states are kept by their replicas. The ledger turns
// operations into deltas under its own actor, and keeps the deltas until the replicas have them.
type variables struct {
	config   *Config
	progress *progress
	faults   *faults
	variableHooks

	writerState *table[wire.ID, []byte] // the writer states: what the ledger's actor needs to create the next delta
	kinds       map[string]bool         // the kinds of all variables that have been in writerState
	undrained   []Delta                 // the deltas that Drain has not delivered yet
	outbox      outbox
	recent      recentDeltas

	// restored is the position up to which the outbox's spilled rows hold restored deltas that have not been drained yet, or 0.
	restored uint64

	// These save allocations while an operation is applied.
	borrowedHistory operationHistory
	copier          byteCopier
}

// variableHooks is the only connection from the core parts, which decide transactions, to the other parts.
type variableHooks struct {
	// closedAt returns the position from which a variable accepts no operations, or 0. It must depend only on the log.
	closedAt func(wire.ID) uint64
	// actorOf returns the actor under which the ledger changes a variable. That is Actor unless the variable is global.
	actorOf func(wire.ID) crdt.Actor
	// onDelta is called with each new delta. It must not change the replicated state.
	onDelta func(Delta)
	// onGlobal is called with all deltas of global variables that one transaction has made, if there are any.
	onGlobal func([]GlobalChange)
}

func newVariables(c *Config, p *progress, f *faults, spilled spill, hooks variableHooks) *variables {
	return &variables{
		config: c, progress: p, faults: f, variableHooks: hooks,
		writerState: newTable[wire.ID, []byte](), kinds: map[string]bool{}, outbox: newOutbox(c.Silos, f, spilled),
	}
}

// writerStateOf returns the writer state of a variable, which is initially nil.
func (v *variables) writerStateOf(id wire.ID) []byte {
	writerState, _ := v.writerState.get(id)
	return writerState
}

// putWriterState replaces the writer state of a variable.
func (v *variables) putWriterState(id wire.ID, writerState []byte) {
	v.writerState.put(id, writerState)
	v.kinds[id.Kind()] = true
}

// withWriterState returns the sorted ids of the variables that have a writer state and whose kind matches. It scans all
// variables.
func (v *variables) withWriterState(matchesKind func(string) bool) (ids []wire.ID) {
	defer v.writerState.release()

	for id := range v.writerState.capture().all {
		if matchesKind(id.Kind()) {
			ids = append(ids, id)
		}
	}

	slices.SortFunc(ids, compareID)
	return ids
}

// forgetWriterState drops the writer state of a variable that gets a different actor.
func (v *variables) forgetWriterState(id wire.ID) { v.writerState.remove(id) }

// commit applies the effects of a decision.
func (v *variables) commit(e effects) {
	if len(e.global) > 0 {
		v.onGlobal(e.global)
	}

	if e.single {
		if v.storesWriterState(e.delta.Variable, e.delta.Bytes) {
			v.putWriterState(e.delta.Variable, e.newWriterState)
		}
		if len(e.delta.Bytes) > 0 {
			v.publish(e.delta)
		}

		return
	}

	if len(e.writerState) > 0 {
		for _, id := range slices.SortedFunc(maps.Keys(e.writerState), compareID) {
			v.putWriterState(id, e.writerState[id])
		}
	}

	for _, d := range e.deltas {
		v.publish(d)
	}
}

// publish queues a new delta for delivery to the replicas, and records it for later operations.
func (v *variables) publish(d Delta) {
	v.undrained = append(v.undrained, d)
	v.outbox.add(d)
	v.recent.add(d)
	v.onDelta(d)
}

// announceRemoval makes [Ledger.Drain] report that a variable is deleted.
func (v *variables) announceRemoval(id wire.ID) {
	v.undrained = append(v.undrained, Delta{Pos: v.progress.pos, Variable: id})
}

// remove drops all data of a variable, except for deltas that have not been drained yet.
func (v *variables) remove(id wire.ID) {
	v.writerState.remove(id)
	v.outbox.remove(id)
	v.recent.remove(id)
}

// maxReusedDeltas is the largest capacity of undrained whose memory is reused.
const maxReusedDeltas = 1 << 12

// takeUndrained returns the deltas that are not drained yet. They are valid until the next entry is applied.
func (v *variables) takeUndrained() []Delta {
	deltas := v.undrained
	v.undrained = nil
	if cap(deltas) <= maxReusedDeltas {
		v.undrained = deltas[:0]
	}

	return deltas
}

// Drain calls f with every delta created since the last call, in log order. After a [Ledger.Restore], it delivers all deltas that
// are still in the outbox. Call it after each Apply, on the same goroutine, because undrained deltas stay in memory. A delta may
// be delivered again after a restart, and joining it twice does no harm. A delta without bytes means that its variable is
// deleted: see also [UnnamedTag].
func (l *Ledger) Drain(f func(Delta)) {
	l.mu.Lock()
	deltas := l.variables.takeUndrained()
	restored := l.variables.restored
	l.variables.restored = 0
	l.mu.Unlock()

	if restored > 0 {
		l.drainRestored(restored, f)
	}

	for _, d := range deltas {
		f(d)
	}
	clear(deltas)
}

// drainRestored calls f with the deltas of the outbox up to a position. It uses a pull iterator, so that f is not passed to the
// store. Passing it would make f and its captured variables escape to the heap in every call of Drain.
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

// Changed reports whether a transaction has ever changed a variable of a kind.
func (l *Ledger) Changed(kind string) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.variables.kinds[kind]
}

// Keeps returns the writer state of a variable, from which the ledger creates its next delta, and the ledger's position. The
// bytes must not be modified.
func (l *Ledger) Keeps(variable wire.ID) (writerState []byte, pos uint64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.variables.writerStateOf(variable), l.progress.pos
}
