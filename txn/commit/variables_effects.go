package commit

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file turns a decision's operations on variables into deltas, by calling the functions in Config. decider.decide calls
// effectsOf before it changes anything, so an error refuses the whole transaction. variables.commit then installs the result. The
// writer state of a variable is what the ledger's actor (its replica id) must remember to create its next delta.

// effects are the results of a decision's operations, computed before anything is changed.
type effects struct {
	writerState map[wire.ID][]byte
	deltas      []Delta
	global      []GlobalChange // the deltas of global variables, for other regions

	// Most decisions have one operation. In that case single is set, and delta and newWriterState replace deltas and writerState,
	// to save allocations.
	single         bool
	delta          Delta
	newWriterState []byte
}

// effectsOf computes the effects of a decision's operations. It changes no variable: see commit.
func (v *variables) effectsOf(d Decision) (e effects, err error) {
	if len(d.Ops) == 0 {
		return e, nil
	}
	if v.config.Effect == nil {
		return e, errors.New("this ledger takes no operations on variables")
	}

	for _, o := range d.Ops {
		if v.closedAt(o.Variable) != 0 {
			return e, wire.ErrMissed // the transaction is retried, and a replica then refuses the write
		}
	}

	if len(d.Ops) == 1 {
		o := d.Ops[0]
		e.single = true
		e.delta = Delta{Pos: v.progress.pos, Variable: o.Variable}
		e.delta.Bytes, e.newWriterState, err = v.effect(v.writerStateOf(o.Variable), d.Late, operationHistory{op: o})
		if err == nil {
			e.global, err = v.globalChanges(e.delta)
		}

		return e, err
	}

	e.writerState = make(map[wire.ID][]byte, len(d.Ops))

	// If Decision.Late is set, each operation also observes the earlier operations of the same transaction. ownDeltas collects
	// their deltas. stateHistories holds, for each variable, the writer state before each of those operations, under a name that
	// the variable's type can look up (wire.ChangeNames).
	ownDeltas := &deltaSegment{}
	stateHistories := map[wire.ID]*writerStateHistory{}
	for _, o := range d.Ops {
		writerState, ok := e.writerState[o.Variable]
		if !ok {
			writerState = v.writerStateOf(o.Variable)
		}

		history := operationHistory{op: o, earlierOps: ownDeltas}
		if d.Late {
			if stateHistories[o.Variable] == nil {
				stateHistories[o.Variable] = &writerStateHistory{writerState: map[uint64][]byte{}}
			}
			history.before = stateHistories[o.Variable]
			history.change = history.before.names.Next(o.Op)
		}

		delta, newWriterState, err := v.effect(writerState, d.Late, history)
		if err != nil {
			return effects{}, err
		}

		if history.change != 0 {
			history.before.writerState[history.change] = writerState
		}
		if v.storesWriterState(o.Variable, delta) {
			e.writerState[o.Variable] = newWriterState
		}

		if len(delta) > 0 {
			e.deltas = append(e.deltas, Delta{Pos: v.progress.pos, Variable: o.Variable, Bytes: delta})
			if d.Late {
				ownDeltas.add(e.deltas[len(e.deltas)-1])
			}
		}
	}

	e.global, err = v.globalChanges(e.deltas...)
	return e, err
}

// storesWriterState reports whether the ledger stores the writer state that an operation has returned. For a global variable it does so
// only if there is a delta. A region learns the key of such a variable only from a delta, and without the key, a deletion from
// another region could not find the writer state.
func (v *variables) storesWriterState(variable wire.ID, delta []byte) bool {
	return len(delta) > 0 || v.actorOf(variable) == Actor
}

// globalChanges returns those of a transaction's deltas that belong to global variables. It fails if they exceed what other
// regions can accept at once.
func (v *variables) globalChanges(deltas ...Delta) (global []GlobalChange, _ error) {
	for _, d := range deltas {
		if v.actorOf(d.Variable) != Actor && len(d.Bytes) > 0 {
			global = append(global, GlobalChange{Variable: d.Variable, Delta: d.Bytes})
		}
	}

	if size := sizeOfChanges(global); size > MaxGlobalBytes {
		// This text becomes a Result.Reason, which replicas of all releases must produce identically.
		return nil, fmt.Errorf("the changes of global variables have %d bytes, and those of one block may have %d. Split the block: %w",
			size, MaxGlobalBytes, wire.ErrTooLarge)
	}

	return global, nil
}

// effect calls the appropriate function in Config for one operation: the lattice from Exact if it applies, otherwise EffectAfter
// if Decision.Late is set, and otherwise Effect. That function only borrows writerState and history. It gets a copy of the
// operation, which it may retain.
func (v *variables) effect(writerState []byte, observesLaterCommits bool, history operationHistory) (delta, newWriterState []byte, err error) {
	variable := history.op.Variable
	op := v.copier.clone(history.op.Op, transientChunk)
	var borrowedHistory wire.Past
	if observesLaterCommits && v.config.EffectAfter != nil {
		history.segments = v.recent.segments
		history.object = v.config.Object
		history.ignoreRecentDeltas = v.faults.ignoreRecentDeltas
		v.borrowedHistory, borrowedHistory = history, &v.borrowedHistory
	}

	actor := v.actorOf(variable)
	exact, err := v.exactLattice(variable, op, actor)
	switch {
	case err != nil:
	case exact != nil:
		delta, newWriterState, err = exact.EffectExactly(actor, writerState, op, borrowedHistory, nil)
	case actor != Actor:
		err = errors.New("its type cannot be global")
	case borrowedHistory != nil:
		delta, newWriterState, err = v.config.EffectAfter(variable, writerState, op, borrowedHistory)
	default:
		delta, newWriterState, err = v.config.Effect(variable, writerState, op)
	}

	v.borrowedHistory = operationHistory{}
	if err != nil {
		return nil, nil, fmt.Errorf("an operation on %v: %w", variable, err)
	}

	return delta, newWriterState, nil
}

// ExactFormat is the first format in which the ledger refuses an amount that would overflow its own actor's entry in a counter
// variable. In entries of earlier formats, such an amount is partially applied, as it is in the releases that wrote those
// entries.
const ExactFormat = formatV6

// Exactly returns entry with its format raised to at least ExactFormat. It does not modify its argument. Once the cluster has
// that format, the leader of ledger 0 passes each proposal through Exactly, because the replica that admitted an amount may be
// lagging.
func Exactly(entry []byte) []byte {
	if len(entry) == 0 || entry[0] == 0 || entry[0] >= ExactFormat {
		return entry
	}

	entry = bytes.Clone(entry)
	entry[0] = ExactFormat
	return entry
}

// exactLattice returns nil unless [Config.Exact] applies to an operation. It applies in entries of ExactFormat or later, and
// always to global variables, which are those whose actor is not Actor.
func (v *variables) exactLattice(variable wire.ID, op []byte, actor crdt.Actor) (wire.ExactLattice, error) {
	if !v.progress.exact && actor == Actor || v.config.Exact == nil {
		return nil, nil
	}
	return v.config.Exact(variable, op)
}
