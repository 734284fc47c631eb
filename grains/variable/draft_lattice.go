package variable

import (
	"errors"
	"fmt"
	"math"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This is the replica's side of variables whose operations are drafts: deltas that a caller has created under a placeholder
// identity (draft_impl.go). It serves [Of] and most types that have no operations of their own. crdt.Observe prepares a draft.
// crdt.Effect applies it, by replacing the placeholders with the actor's id and dots. For a type that is not a crdt.Operation,
// the draft already is the delta. The actor is the replica, ledger or device that applies the draft, and its minter allocates its
// dots.

// draftLattice is the lattice of a type whose operations are drafts, and so have the type of its states.
type draftLattice[L crdt.Lattice[L]] = typedLattice[L, L]

//go:noinline
func newDraftLattice[L crdt.Lattice[L]](codec wire.Codec[L]) *draftLattice[L] {
	operations := &typedOperations[L, L, L]{
		ops: codec, deltas: codec, prepare: crdt.Observe[L], admit: crdt.Admit[L],
		effect: func(draft L, actor crdt.Actor, writerState []byte, source origin) (delta L, newWriterState []byte, err error) {
			if !isOperation[L]() {
				return draft, writerState, nil
			}

			record, err := decodeWriterState(codec, actor, writerState)
			if err != nil {
				return delta, nil, err
			}

			// The minter has to translate the provisional dots of the draft's transaction or device.
			defer source.prepareMinter(&record.minter, func(writerState []byte) (crdt.Minter, error) {
				before, err := decodeWriterState(codec, actor, writerState)
				return before.minter, err
			})()

			// crdt.Effect closes the gaps in the actor's dots (see doc.go) with each change, unless it is told to leave them.
			// Devices leave them. Replicas close them later, from the state (closeGaps). A ledger with silos of release 0.1
			// passes no wire.Past, and must produce the same deltas as those silos do.
			if source.past == nil && source.dotMapping == nil || actor.OnDevice() {
				record.minter.LeaveGaps()
			}

			// Without source.failOnOverflow, overflows of counters are handled as in earlier releases, because a ledger's log
			// must have the same result in all releases.
			if !source.failOnOverflow {
				record.minter.Replay()
			}

			// UnknownField means that the draft changes a field of a struct that this build lacks.
			delta, err = crdt.Effect(draft, &record.minter, record.part)
			if errors.As(err, new(*crdt.UnknownField)) {
				return delta, nil, fmt.Errorf("%w: %w", err, wire.ErrNotExecuted) // so the next replica is tried
			} else if errors.Is(err, crdt.ErrOverflow) {
				return delta, nil, errRowFull
			} else if err != nil {
				return delta, nil, err
			}

			if source.failOnOverflow && record.minter.Clipped() {
				return delta, nil, errRowFull
			}

			return delta, record.append(codec), nil
		},
		rebase: rebaseDraft[L],
		rename: func(draft *L, renaming crdt.Renaming) { crdt.Rename(*draft, renaming) },
	}

	l := &draftLattice[L]{
		states: codec, ops: codec, hasContent: hasContent[L], operations: operations,
		closeGaps: func(state L, actor crdt.Actor, writerState []byte) (zero L, err error) {
			record, err := decodeWriterState(codec, actor, writerState)
			if err != nil {
				return zero, err
			}
			return crdt.CloseGaps(state, &record.minter), nil
		},
	}

	l.handleImpl = &typedDraftImpl[L]{lattice: l}
	return l
}

// newOf returns the lattice for [Of]. Only its codec is known, so it assumes that the type contains dots, texts and lists.
func newOf[L crdt.Lattice[L]](codec wire.Codec[L]) *draftLattice[L] {
	l := newDraftLattice(codec).withChecksum(true)
	l.hasSequences = true
	l.fields = crdt.Fields[L]()

	l.changedFields = func(op []byte) []string {
		draft, err := codec.Decode(op)
		if err != nil {
			return nil
		}
		return crdt.ChangedFields(draft)
	}

	return l
}

// withChecksum sets needsChecksum, and returns t. mayHaveFields means that the type may store structs under dots. Two replicas
// may then have the same dots, and so the same hash, but different bytes. So hosts also compare a checksum.
func (t *typedLattice[L, O]) withChecksum(mayHaveFields bool) *typedLattice[L, O] {
	t.needsChecksum = mayHaveFields
	return t
}

// rebaseDraft updates the draft of a transaction with the changes that earlier transactions made after it was prepared. A draft
// that is empty, or that removes or overrides what it has observed (crdt.Dependent), might have turned out differently on a later
// state. Such a draft cannot be updated, and fails with wire.ErrMissed if the variable has changed.
func rebaseDraft[L crdt.Lattice[L]](draft L, past wire.Past) (L, error) {
	if err := requireUnchanged(past, draft.IsEmpty() || crdt.Dependent(draft)); err != nil {
		return draft, err
	}
	if _, observes := any(draft).(crdt.Observer[L]); !observes {
		return draft, nil
	}

	states, err := past.States()
	for _, s := range states {
		// The minimum time stands for "no clock", because all silos that apply the ledger must produce the same delta.
		draft = crdt.Observe(s.(interface{ state() L }).state(), draft, math.MinInt64)
	}

	return draft, err
}

// requireUnchanged returns wire.ErrMissed if an operation depends on the state, and another transaction has changed the variable
// since the operation was prepared.
func requireUnchanged(past wire.Past, dependsOnState bool) error {
	if !dependsOnState {
		return nil
	}

	changed, err := past.Changed()
	if err == nil && changed {
		err = wire.ErrMissed
	}

	return err
}

// isOperation reports whether L is a crdt.Operation: that is, whether a replica can put its own identity into a draft of L.
func isOperation[L crdt.Lattice[L]]() bool {
	var zero L
	_, ok := any(zero).(crdt.Operation[L])
	return ok
}

// hasContent reports whether a reader would see anything in the state, as far as the type can tell.
func hasContent[L crdt.Lattice[L]](l L) bool {
	if counted, ok := any(l).(interface{ Len() int }); ok {
		return counted.Len() > 0
	}
	return !l.IsEmpty()
}

// draftWriterState is an actor's writer state (its private data) for a type with drafts: its minter, and the part of the state
// that it stores for itself, such as its rows of counters (see crdt.Operation).
type draftWriterState[L crdt.Lattice[L]] struct {
	minter crdt.Minter
	part   L
}

// storedOwnRecord is the stored form of a draftWriterState, with both fields encoded.
type storedOwnRecord struct {
	minter []byte `pb:"1"`
	part   []byte `pb:"2"`
}

func decodeWriterState[L crdt.Lattice[L]](codec wire.Codec[L], actor crdt.Actor, b []byte) (record draftWriterState[L], err error) {
	var stored storedOwnRecord
	err = consumeStoredOwnRecord(b, &stored)
	if err == nil {
		record.minter, err = decodeMinter(actor, stored.minter)
	}

	if err == nil && stored.part != nil {
		record.part, err = codec.Decode(stored.part)
	} else if err == nil {
		record.part = crdt.EmptyState(codec)
	}

	return record, err
}

// append encodes the writer state. The result is nil if the actor has minted nothing and has no part.
func (k draftWriterState[L]) append(codec wire.Codec[L]) []byte {
	var stored storedOwnRecord
	if k.minter.Next > 0 {
		stored.minter = k.minter.Append(nil)
	}
	if !k.part.IsEmpty() {
		stored.part = codec.Append(nil, k.part)
	}

	return putStoredOwnRecord(nil, &stored)
}
