package commit

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file turns a decision's operations on variables into deltas, by calling the functions of Config. decider.decide calls
// effectsOf before it changes anything, so an error refuses the whole block. variables.commit then installs the result.
// "Own" is what the ledger's actor remembers of a variable to make its next delta.

// effects are what a decision's operations do, computed before anything is changed.
type effects struct {
	own    map[wire.ID][]byte
	deltas []Delta
	global []GlobalChange // the deltas of global variables, for other regions

	// Most decisions have one operation. Then one is set, and delta and newOwn replace deltas and own, to save allocations.
	one    bool
	delta  Delta
	newOwn []byte
}

// effectsOf computes what the operations of a decision do. It changes no variable: see commit.
func (v *variables) effectsOf(d Decision) (e effects, err error) {
	if len(d.Ops) == 0 {
		return e, nil
	}
	if v.config.Effect == nil {
		return e, errors.New("this ledger takes no operations on variables")
	}

	for _, o := range d.Ops {
		if v.closedAt(o.Variable) != 0 {
			return e, wire.ErrMissed // the block runs again, and a replica refuses the write
		}
	}

	if len(d.Ops) == 1 {
		o := d.Ops[0]
		e.one = true
		e.delta = Delta{Pos: v.progress.pos, Variable: o.Variable}
		e.delta.Bytes, e.newOwn, err = v.effect(v.ownOf(o.Variable), d.Late, operationPast{op: o})
		if err == nil {
			e.global, err = v.globalOf(e.delta)
		}

		return e, err
	}

	e.own = make(map[wire.ID][]byte, len(d.Ops))

	// In a late decision, each operation also observes the earlier operations of the same block. made collects their deltas.
	// all has, for each variable, the own part as it was before each of them, by a name that the variable's type can ask for
	// (wire.ChangeNames).
	made := &era{}
	all := map[wire.ID]*ownBefore{}
	for _, o := range d.Ops {
		own, ok := e.own[o.Variable]
		if !ok {
			own = v.ownOf(o.Variable)
		}

		past := operationPast{op: o, made: made}
		if d.Late {
			if all[o.Variable] == nil {
				all[o.Variable] = &ownBefore{own: map[uint64][]byte{}}
			}
			past.before = all[o.Variable]
			past.change = past.before.names.Next(o.Op)
		}

		delta, newOwn, err := v.effect(own, d.Late, past)
		if err != nil {
			return effects{}, err
		}

		if past.change != 0 {
			past.before.own[past.change] = own
		}
		if v.keepsOwn(o.Variable, delta) {
			e.own[o.Variable] = newOwn
		}

		if len(delta) > 0 {
			e.deltas = append(e.deltas, Delta{Pos: v.progress.pos, Variable: o.Variable, Bytes: delta})
			if d.Late {
				made.add(e.deltas[len(e.deltas)-1])
			}
		}
	}

	e.global, err = v.globalOf(e.deltas...)
	return e, err
}

// keepsOwn says whether the ledger stores the own part that an operation has returned. For a global variable it does so only
// if there is a delta. A region learns the key of such a variable only from a delta, and without the key a deletion from
// another region could not find the own part.
func (v *variables) keepsOwn(variable wire.ID, delta []byte) bool {
	return len(delta) > 0 || v.actorOf(variable) == Actor
}

// globalOf returns the deltas of global variables among those of a block. It refuses more than other regions can take at once.
func (v *variables) globalOf(deltas ...Delta) (global []GlobalChange, _ error) {
	for _, d := range deltas {
		if v.actorOf(d.Variable) != Actor && len(d.Bytes) > 0 {
			global = append(global, GlobalChange{Variable: d.Variable, Delta: d.Bytes})
		}
	}

	if size := sizeOfChanges(global); size > MaxGlobalBytes {
		return nil, fmt.Errorf("the changes of global variables have %d bytes, and those of one block may have %d. Split the block: %w",
			size, MaxGlobalBytes, wire.ErrTooLarge)
	}

	return global, nil
}

// effect calls the function of Config for one operation: that of Exact if it applies, else EffectAfter in a late decision,
// and else Effect. That function only borrows own and the past. It gets a copy of the operation, which it may keep.
func (v *variables) effect(own []byte, late bool, past operationPast) (delta, newOwn []byte, err error) {
	variable := past.op.Variable
	op := v.copies.of(past.op.Op, transientChunk)
	var lentPast wire.Past
	if late && v.config.EffectAfter != nil {
		past.eras = v.past.eras
		past.object = v.config.Object
		past.blindOps = v.faults.blindOps
		v.lentPast, lentPast = past, &v.lentPast
	}

	actor := v.actorOf(variable)
	exact, err := v.exactLattice(variable, op, actor)
	switch {
	case err != nil:
	case exact != nil:
		delta, newOwn, err = exact.EffectExactly(actor, own, op, lentPast, nil)
	case actor != Actor:
		err = errors.New("its type cannot be global")
	case lentPast != nil:
		delta, newOwn, err = v.config.EffectAfter(variable, own, op, lentPast)
	default:
		delta, newOwn, err = v.config.Effect(variable, own, op)
	}

	v.lentPast = operationPast{}
	if err != nil {
		return nil, nil, fmt.Errorf("an operation on %v: %w", variable, err)
	}

	return delta, newOwn, nil
}

// ExactFormat is the first format in which the ledger refuses an amount that its row of a counter cannot hold. In entries of
// earlier formats the amount counts in part, as it does in the releases that wrote them.
const ExactFormat = formatV6

// Exactly returns an entry with ExactFormat at least. It leaves the given bytes as they are. The leader of ledger 0 raises
// each proposal that way once the cluster has that format, because the replica that has admitted an amount may lag.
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
