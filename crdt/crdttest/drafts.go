package crdttest

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/martinelli-go/martinelli/crdt"
)

// Mutation applies one of its type's mutators to state, at the timestamp now. The argument as is the minter, which has the id of
// the replica and allocates its dots. A Mutation returns the mutator's delta or error. When it is called again with an equal
// state, it must make the same change.
type Mutation[L any] func(state L, as *crdt.Minter, now int64) (delta L, err error)

// Drafts checks Effect and Observe of a lattice that is a [crdt.Operation]. It makes each change twice: directly, and as a draft (a
// delta without a replica id) on a copy, which is then encoded, and passed to [crdt.Observe] and [crdt.Effect]. Both must give the
// same bytes, except for gaps (see [crdt.CloseGaps]), whatever the replicas have received meanwhile. A refused draft must change
// neither the minter nor the argument writerState of Effect, and a change under another replica id than the draft's must be refused.
//
// codec is the canonical encoding, and must also handle empty states. draw generates a random Mutation. If no Mutation uses the
// minter or its replica id, the test passes without checking how Effect replaces them.
func Drafts[L crdt.Lattice[L]](t *testing.T, codec crdt.Codec[L], draw func(t *rapid.T) Mutation[L]) {
	t.Helper()

	changed := false
	rapid.Check(t, func(t *rapid.T) {
		checkForeignActorRefused(t, codec, draw(t))
		replicas := []*testReplica[L]{newTestReplica(codec, 5), newTestReplica(codec, 95)}
		for range rapid.IntRange(1, 25).Draw(t, "steps") {
			i := rapid.IntRange(0, 1).Draw(t, "replica")
			if rapid.IntRange(0, 3).Draw(t, "step") == 0 {
				replicas[i].direct.Join(replicas[1-i].direct)
				replicas[i].drafted.Join(replicas[1-i].drafted)
				continue
			}

			replicas[i].change(t, draw(t), rapid.Int64Range(-3, 9).Draw(t, "now"), replicas[1-i])
			changed = changed || !replicas[i].drafted.IsEmpty()
		}
	})

	require.True(t, changed, "no mutation has changed anything")
}

// testReplica is one replica with two states that must stay equal. direct is changed by mutators, which use minter. drafted is
// changed by drafts, which take effect with draftMinter and with writerState, the encoded part of the state that the replica
// stores for itself.
type testReplica[L crdt.Lattice[L]] struct {
	codec               crdt.Codec[L]
	direct, drafted     L
	writerState         []byte
	minter, draftMinter crdt.Minter
}

func newTestReplica[L crdt.Lattice[L]](codec crdt.Codec[L], a crdt.Actor) *testReplica[L] {
	return &testReplica[L]{
		codec, crdt.EmptyState(codec), crdt.EmptyState(codec), codec.Append(nil, crdt.EmptyState(codec)),
		crdt.Minter{Actor: a}, crdt.Minter{Actor: a},
	}
}

// roundTrip encodes and decodes l, which gives the value that the other side of a connection would receive.
func roundTrip[L any](t *rapid.T, codec crdt.Codec[L], l L) L {
	out, err := codec.Decode(codec.Append(nil, l))
	require.NoError(t, err)
	return out
}

// encodeWithoutGaps returns the encoding of state after closing the gaps that the dots of the given replicas leave in the causal
// contexts of its parts; see crdt.CloseGaps.
func encodeWithoutGaps[L crdt.Lattice[L]](codec crdt.Codec[L], state L, replicas ...*testReplica[L]) []byte {
	state = state.Clone()
	for _, r := range replicas {
		state.Join(crdt.CloseGaps(state, &r.minter))
	}
	return codec.Append(nil, state)
}

// change applies one mutation to both states, and compares the results.
func (r *testReplica[L]) change(t *rapid.T, mutate Mutation[L], now int64, other *testReplica[L]) {
	_, directErr := mutate(r.direct, &r.minter, now)

	before := r.codec.Append(nil, r.drafted)
	draft, err := mutate(r.drafted.Clone(), crdt.NewDraft(), crdt.DraftTime)
	if err != nil {
		require.IsType(t, directErr, err) // the two errors may name different conflicting edges
		return
	}

	sent := roundTrip(t, r.codec, draft)
	require.NoError(t, crdt.CheckDraft(sent, r.drafted), "%v", sent)
	prepared := roundTrip(t, r.codec, crdt.Observe(r.drafted, sent, now))
	require.Equal(t, before, r.codec.Append(nil, r.drafted), "checking and observing change nothing")

	writerState := r.decodeWriterState(t)
	twinWriterState := r.decodeWriterState(t)
	minter := r.draftMinter
	twinMinter := r.draftMinter
	encodedDraft := r.codec.Append(nil, prepared)
	delta, err := crdt.Effect(prepared, &minter, writerState)
	require.Equal(t, directErr, err)
	require.Equal(t, encodedDraft, r.codec.Append(nil, prepared), "the draft is not changed")

	if err != nil {
		require.Equal(t, r.writerState, r.codec.Append(nil, writerState), "a draft that is refused leaves no trace")
		require.Equal(t, r.draftMinter, minter, "a draft that is refused takes no dots")
		return
	}

	twinDelta, err := crdt.Effect(prepared, &twinMinter, twinWriterState)
	require.NoError(t, err)
	require.Equal(t, r.codec.Append(nil, delta), r.codec.Append(nil, twinDelta), "equal drafts have equal effects")
	require.Equal(t, r.codec.Append(nil, writerState), r.codec.Append(nil, twinWriterState))
	require.Equal(t, minter, twinMinter)

	r.draftMinter, r.writerState = minter, r.codec.Append(nil, writerState)
	r.drafted.Join(delta)
	require.Equal(t, encodeWithoutGaps(r.codec, r.direct, r, other), encodeWithoutGaps(r.codec, r.drafted, r, other), "%v, by a draft %v", r.direct, r.drafted)
}

func (r *testReplica[L]) decodeWriterState(t *rapid.T) L {
	writerState, err := r.codec.Decode(r.writerState)
	require.NoError(t, err)
	return writerState
}

// checkForeignActorRefused makes the same change as two different actors. If the deltas differ, they contain a replica id, so
// CheckDraft must refuse such a delta as a draft.
func checkForeignActorRefused[L crdt.Lattice[L]](t *rapid.T, codec crdt.Codec[L], mutate Mutation[L]) {
	mutateAs := func(a crdt.Actor) (L, []byte) {
		d, err := mutate(crdt.EmptyState(codec), &crdt.Minter{Actor: a}, 3)
		if err != nil {
			return crdt.EmptyState(codec), nil
		}
		return d, codec.Append(nil, d)
	}

	delta, encoded := mutateAs(41)
	_, otherEncoded := mutateAs(42)
	if string(encoded) == string(otherEncoded) {
		return
	}

	var foreign *crdt.ForeignChange
	require.ErrorAs(t, crdt.CheckDraft(delta, crdt.EmptyState(codec)), &foreign, "%v is a change by actor 41", delta)
	require.EqualValues(t, 41, foreign.Actor)
}
