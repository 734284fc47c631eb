package variable

import (
	"errors"
	"fmt"
	"math"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// drafts are states of type L that are changed by drafts.
type drafts[L crdt.Lattice[L]] = typed[L, L]

//go:noinline
func newDrafts[L crdt.Lattice[L]](codec wire.Codec[L]) *drafts[L] {
	operations := &operator[L, L, L]{
		ops: codec, deltas: codec, prepare: crdt.Observe[L], admit: crdt.Admit[L],
		effect: func(draft L, actor crdt.Actor, own []byte, from origin) (delta L, newOwn []byte, err error) {
			if !performs[L]() {
				return draft, own, nil
			}
			k, err := decodeKept(codec, actor, own)
			if err != nil {
				return delta, nil, err
			}
			defer from.prepare(&k.minter, func(own []byte) (crdt.Minter, error) {
				before, err := decodeKept(codec, actor, own)
				return before.minter, err
			})()
			if from.past == nil && from.naming == nil || actor.OnDevice() {
				// Replicas close gaps from the state. Ledgers in which silos of ea1da76 take part make what those make.
				k.minter.LeaveGaps()
			}
			if !from.exact {
				k.minter.Replay()
			}
			if delta, err = crdt.Effect(draft, &k.minter, k.part); errors.As(err, new(*crdt.UnknownField)) {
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

// newOf returns a lattice of which nothing is known but its codec.
func newOf[L crdt.Lattice[L]](codec wire.Codec[L]) *drafts[L] {
	l := newDrafts(codec).withDots(true)
	l.sequences = true
	l.fields, l.changes = crdt.Fields[L](), func(op []byte) []string {
		draft, err := codec.Decode(op)
		if err != nil {
			return nil
		}
		return crdt.ChangedFields(draft)
	}
	return l
}

// withDots says whether dots of the type may support values that have fields. It returns t.
func (t *typed[L, O]) withDots(fields bool) *typed[L, O] {
	t.dotsOnly = fields
	return t
}

// lateDraft has a draft observe what blocks did before it. One that depends on what it was made of cannot.
func lateDraft[L crdt.Lattice[L]](draft L, past wire.Past) (L, error) {
	if err := unchanged(past, draft.IsEmpty() || crdt.Dependent(draft)); err != nil {
		return draft, err
	}
	if _, observes := any(draft).(crdt.Observer[L]); !observes {
		return draft, nil
	}
	states, err := past.States()
	for _, s := range states {
		draft = crdt.Observe(s.(interface{ state() L }).state(), draft, math.MinInt64)
	}
	return draft, err
}

// unchanged refuses a change that depends on its variable where a block has changed that since.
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

// performs says whether drafts of L can take effect.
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

// kept is what an actor keeps of a variable: its minter, and its part of the state.
type kept[L crdt.Lattice[L]] struct {
	minter crdt.Minter
	part   L
}

// keptRecord has the encodings of both.
type keptRecord struct {
	minter []byte `pb:"1"`
	part   []byte `pb:"2"`
}

func decodeKept[L crdt.Lattice[L]](codec wire.Codec[L], actor crdt.Actor, b []byte) (k kept[L], err error) {
	var r keptRecord
	if err = takeKeptRecord(b, &r); err == nil {
		k.minter, err = decodeMinter(actor, r.minter)
	}
	if err == nil && r.part != nil {
		k.part, err = codec.Decode(r.part)
	} else if err == nil {
		k.part = crdt.EmptyState(codec)
	}
	return k, err
}

// append returns nil for one who keeps nothing.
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
