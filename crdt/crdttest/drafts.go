package crdttest

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/martinelli-go/martinelli/crdt"
)

// Mutation changes a state by a mutator of its type, with the identity of as and the timestamp now. It returns the mutator's
// delta, or its error. Called again with an equal state, it must make the same change.
type Mutation[L any] func(state L, as *crdt.Minter, now int64) (delta L, err error)

// Drafts checks Effect and Observe of a lattice that is a [crdt.Operation]. It makes each change twice: directly, and as a
// draft on a copy, which is then encoded, observed and put into effect. Both must give the same bytes, except for gaps (see
// [crdt.CloseGaps]), whatever the replicas have received meanwhile. A refused draft must leave no trace, and a change under
// another identity than the draft's must be refused.
//
// codec is the canonical encoding, of empty states too. draw draws a Mutation. If no Mutation uses the lattice's identities,
// the test passes without checking them.
func Drafts[L crdt.Lattice[L]](t *testing.T, codec crdt.Codec[L], draw func(t *rapid.T) Mutation[L]) {
	t.Helper()

	changed := false
	rapid.Check(t, func(t *rapid.T) {
		foreignNamesAreRefused(t, codec, draw(t))
		rs := []*drafter[L]{newDrafter(codec, 5), newDrafter(codec, 95)}
		for range rapid.IntRange(1, 25).Draw(t, "steps") {
			i := rapid.IntRange(0, 1).Draw(t, "replica")
			if rapid.IntRange(0, 3).Draw(t, "step") == 0 {
				rs[i].direct.Join(rs[1-i].direct)
				rs[i].drafted.Join(rs[1-i].drafted)
				continue
			}

			rs[i].change(t, draw(t), rapid.Int64Range(-3, 9).Draw(t, "now"), rs[1-i])
			changed = changed || !rs[i].drafted.IsEmpty()
		}
	})

	require.True(t, changed, "no mutation has changed anything")
}

// drafter is one replica with two states that must stay equal. direct is changed by mutators with minter. drafted is changed
// by drafts, which take effect with the minter as, and with own, the encoded part that the replica stores for itself.
type drafter[L crdt.Lattice[L]] struct {
	codec           crdt.Codec[L]
	direct, drafted L
	own             []byte
	minter, as      crdt.Minter
}

func newDrafter[L crdt.Lattice[L]](codec crdt.Codec[L], a crdt.Actor) *drafter[L] {
	return &drafter[L]{
		codec, crdt.EmptyState(codec), crdt.EmptyState(codec), codec.Append(nil, crdt.EmptyState(codec)),
		crdt.Minter{Actor: a}, crdt.Minter{Actor: a},
	}
}

// copied is what the other side of a connection gets.
func copied[L any](t *rapid.T, codec crdt.Codec[L], l L) L {
	out, err := codec.Decode(codec.Append(nil, l))
	require.NoError(t, err)
	return out
}

// closed is the encoding of a state in whose parts no dots of these replicas leave gaps.
func closed[L crdt.Lattice[L]](codec crdt.Codec[L], state L, replicas ...*drafter[L]) []byte {
	state = state.Clone()
	for _, r := range replicas {
		state.Join(crdt.CloseGaps(state, &r.minter))
	}
	return codec.Append(nil, state)
}

// change applies one mutation to both states, and compares the results.
func (r *drafter[L]) change(t *rapid.T, do Mutation[L], now int64, other *drafter[L]) {
	_, wrong := do(r.direct, &r.minter, now)

	before := r.codec.Append(nil, r.drafted)
	draft, err := do(r.drafted.Clone(), crdt.NewDraft(), crdt.DraftTime)
	if err != nil {
		require.IsType(t, wrong, err) // which of several edges is in the way may differ
		return
	}

	sent := copied(t, r.codec, draft)
	require.NoError(t, crdt.CheckDraft(sent, r.drafted), "%v", sent)
	prepared := copied(t, r.codec, crdt.Observe(r.drafted, sent, now))
	require.Equal(t, before, r.codec.Append(nil, r.drafted), "checking and observing change nothing")

	own := r.keptOwn(t)
	again := r.keptOwn(t)
	as := r.as
	twin := r.as
	kept := r.codec.Append(nil, prepared)
	delta, err := crdt.Effect(prepared, &as, own)
	require.Equal(t, wrong, err)
	require.Equal(t, kept, r.codec.Append(nil, prepared), "the draft is not changed")

	if err != nil {
		require.Equal(t, r.own, r.codec.Append(nil, own), "a draft that is refused leaves no trace")
		require.Equal(t, r.as, as, "a draft that is refused takes no dots")
		return
	}

	same, err := crdt.Effect(prepared, &twin, again)
	require.NoError(t, err)
	require.Equal(t, r.codec.Append(nil, delta), r.codec.Append(nil, same), "equal drafts have equal effects")
	require.Equal(t, r.codec.Append(nil, own), r.codec.Append(nil, again))
	require.Equal(t, as, twin)

	r.as, r.own = as, r.codec.Append(nil, own)
	r.drafted.Join(delta)
	require.Equal(t, closed(r.codec, r.direct, r, other), closed(r.codec, r.drafted, r, other), "%v, by a draft %v", r.direct, r.drafted)
}

func (r *drafter[L]) keptOwn(t *rapid.T) L {
	own, err := r.codec.Decode(r.own)
	require.NoError(t, err)
	return own
}

// foreignNamesAreRefused makes the same change as two actors. If the deltas differ, they contain an identity, and CheckDraft
// must refuse one as a draft.
func foreignNamesAreRefused[L crdt.Lattice[L]](t *rapid.T, codec crdt.Codec[L], do Mutation[L]) {
	by := func(a crdt.Actor) (L, []byte) {
		d, err := do(crdt.EmptyState(codec), &crdt.Minter{Actor: a}, 3)
		if err != nil {
			return crdt.EmptyState(codec), nil
		}
		return d, codec.Append(nil, d)
	}

	one, bytes := by(41)
	_, others := by(42)
	if string(bytes) == string(others) {
		return
	}

	var foreign *crdt.ForeignChange
	require.ErrorAs(t, crdt.CheckDraft(one, crdt.EmptyState(codec)), &foreign, "%v is a change by actor 41", one)
	require.EqualValues(t, 41, foreign.Actor)
}
