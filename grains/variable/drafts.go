package variable

import (
	"errors"
	"fmt"
	"math"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This is the replica's side of variables whose operations are drafts: deltas that a caller has made under a placeholder
// identity (draft_engine.go). It serves [Of] and most types that have no operations of their own. To prepare a draft is
// crdt.Observe. Its effect is crdt.Effect, which puts the actor's id and dots in place of the placeholders. The draft of a
// type that is no crdt.Operation is the delta already.

// drafts is the lattice of a type whose operations are drafts, and so have the type of its states.
type drafts[L crdt.Lattice[L]] = typed[L, L]

//go:noinline
func newDrafts[L crdt.Lattice[L]](codec wire.Codec[L]) *drafts[L] {
	operations := &typedOperations[L, L, L]{
		ops: codec, deltas: codec, prepare: crdt.Observe[L], admit: crdt.Admit[L],
		effect: func(draft L, actor crdt.Actor, own []byte, from origin) (delta L, newOwn []byte, err error) {
			if !performs[L]() {
				return draft, own, nil
			}

			k, err := decodeKept(codec, actor, own)
			if err != nil {
				return delta, nil, err
			}

			// The minter has to translate the provisional dots of the draft's block or device.
			defer from.prepare(&k.minter, func(own []byte) (crdt.Minter, error) {
				before, err := decodeKept(codec, actor, own)
				return before.minter, err
			})()

			// crdt.Effect closes the gaps in the actor's dots with each change, unless it is told to leave them. Devices
			// leave them. Replicas close them later, from the state (closeGaps). A ledger with silos of commit ea1da76
			// passes no past, and must make the same deltas as they do.
			if from.past == nil && from.naming == nil || actor.OnDevice() {
				k.minter.LeaveGaps()
			}

			// Without exact, overflows are treated as earlier releases did, because a ledger's log must have the same result
			// in all.
			if !from.exact {
				k.minter.Replay()
			}

			// UnknownField says that the draft changes a field of a struct that this build lacks.
			delta, err = crdt.Effect(draft, &k.minter, k.part)
			if errors.As(err, new(*crdt.UnknownField)) {
				return delta, nil, fmt.Errorf("%w: %w", err, wire.ErrNotExecuted) // so the next replica is tried
			} else if errors.Is(err, crdt.ErrOverflow) {
				return delta, nil, errRowFull
			} else if err != nil {
				return delta, nil, err
			}

			if from.exact && k.minter.Clipped() {
				return delta, nil, errRowFull
			}

			return delta, k.append(codec), nil
		},
		late:   lateDraft[L],
		rename: func(draft *L, by crdt.Renaming) { crdt.Rename(*draft, by) },
	}

	l := &drafts[L]{
		states: codec, ops: codec, shows: shows[L], operations: operations,
		closeGaps: func(state L, actor crdt.Actor, own []byte) (none L, err error) {
			k, err := decodeKept(codec, actor, own)
			if err != nil {
				return none, err
			}
			return crdt.CloseGaps(state, &k.minter), nil
		},
	}

	l.drafting = &drafter[L]{of: l}
	return l
}

// newOf returns the lattice for [Of]. Only its codec is known, so it assumes that the type has dots, texts and lists.
func newOf[L crdt.Lattice[L]](codec wire.Codec[L]) *drafts[L] {
	l := newDrafts(codec).withDots(true)
	l.sequences = true
	l.fields = crdt.Fields[L]()

	l.changes = func(op []byte) []string {
		draft, err := codec.Decode(op)
		if err != nil {
			return nil
		}
		return crdt.ChangedFields(draft)
	}

	return l
}

// withDots sets dotsOnly, and returns t. fields says that the type may hold structs under dots. Two replicas may then have
// the same dots, and so the same hash, with other bytes. Hosts compare a checksum too.
func (t *typed[L, O]) withDots(fields bool) *typed[L, O] {
	t.dotsOnly = fields
	return t
}

// lateDraft updates the draft of an atomic block with what earlier blocks did after it was prepared. A draft that is empty,
// or that removes or overrides what it has observed (crdt.Dependent), might have come out otherwise from a later state. It
// cannot be updated, and fails with wire.ErrMissed if the variable has changed.
func lateDraft[L crdt.Lattice[L]](draft L, past wire.Past) (L, error) {
	if err := unchanged(past, draft.IsEmpty() || crdt.Dependent(draft)); err != nil {
		return draft, err
	}
	if _, observes := any(draft).(crdt.Observer[L]); !observes {
		return draft, nil
	}

	states, err := past.States()
	for _, s := range states {
		// The least time stands for no clock: silos that apply the ledger must all make the same delta.
		draft = crdt.Observe(s.(interface{ state() L }).state(), draft, math.MinInt64)
	}

	return draft, err
}

// unchanged returns wire.ErrMissed if an operation depends on the state, and another block has changed the variable since
// the operation was prepared.
func unchanged(past wire.Past, depends bool) error {
	if !depends {
		return nil
	}

	changed, err := past.Changed()
	if err == nil && changed {
		err = wire.ErrMissed
	}

	return err
}

// performs says whether L is a crdt.Operation: a replica can put its own identity into a draft of L.
func performs[L crdt.Lattice[L]]() bool {
	var none L
	_, ok := any(none).(crdt.Operation[L])
	return ok
}

// shows says whether a reader of a state sees anything, as far as the type can tell.
func shows[L crdt.Lattice[L]](l L) bool {
	if counted, ok := any(l).(interface{ Len() int }); ok {
		return counted.Len() > 0
	}
	return !l.IsEmpty()
}

// kept is an actor's own record for a type with drafts: its minter, and its part of the state.
type kept[L crdt.Lattice[L]] struct {
	minter crdt.Minter
	part   L
}

// keptRecord is a kept as it is stored, with both fields encoded.
type keptRecord struct {
	minter []byte `pb:"1"`
	part   []byte `pb:"2"`
}

func decodeKept[L crdt.Lattice[L]](codec wire.Codec[L], actor crdt.Actor, b []byte) (k kept[L], err error) {
	var r keptRecord
	err = takeKeptRecord(b, &r)
	if err == nil {
		k.minter, err = decodeMinter(actor, r.minter)
	}

	if err == nil && r.part != nil {
		k.part, err = codec.Decode(r.part)
	} else if err == nil {
		k.part = crdt.EmptyState(codec)
	}

	return k, err
}

// append encodes the record. The result is nil if the actor has minted nothing and has no part.
func (k kept[L]) append(codec wire.Codec[L]) []byte {
	var r keptRecord
	if k.minter.Next > 0 {
		r.minter = k.minter.Append(nil)
	}
	if !k.part.IsEmpty() {
		r.part = codec.Append(nil, k.part)
	}

	return putKeptRecord(nil, &r)
}
