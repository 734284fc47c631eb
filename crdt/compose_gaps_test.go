package crdt

import (
	"testing"

	"github.com/stretchr/testify/require"
)

type (
	tagged = Pair[*Set[uint64], *GMap[uint64, *Set[uint64]]]
	shelf  = GMap[uint64, *Set[uint64]]
)

func newTagged() *tagged {
	return NewPair(NewSet[uint64](), NewGMap(uintCodec(), NewSet[uint64]))
}

func putOn(key uint64, as *Minter) func(*shelf) *shelf {
	return func(m *shelf) *shelf {
		return m.Update(key, func(s *Set[uint64]) *Set[uint64] { return s.Add(as, key) })
	}
}

// Of a map with many keys a replica stores the dots of the last ones. Parts that change more often have no gaps all the
// same, and the rest are closed from a state.
func TestStoredDotsAreBounded(t *testing.T) {
	t.Parallel()

	state := newTagged()
	writerState := newTagged()
	m := &Minter{Actor: 1}
	perform := func(change func(p *tagged, as *Minter) *tagged) {
		delta, err := Effect(change(state.Clone(), NewDraft()), m, writerState)
		require.NoError(t, err)
		state.Join(delta)
	}

	const keys = 4 * maxTrackedKeys
	for i := range uint64(2 * keys) {
		perform(func(p *tagged, as *Minter) *tagged { return p.ChangeSecond(putOn(i%keys, as)) })
		if i%100 == 0 {
			perform(func(p *tagged, as *Minter) *tagged {
				return p.ChangeFirst(func(s *Set[uint64]) *Set[uint64] { return s.Add(as, 1) })
			})
		}

		require.LessOrEqual(t, writerState.Second().Len(), maxTrackedKeys)
	}

	require.Equal(t, 1, state.First().Context().NumRuns())
	runs := func() (n int) {
		for _, s := range state.Second().All() {
			n += s.Context().NumRuns()
		}
		return n
	}
	require.Equal(t, 2*keys, runs())

	before := state.Clone()
	gaps := CloseGaps(state, m)
	require.True(t, state.Equal(before), "it is the caller's to join")
	require.Zero(t, gaps.First().Size())

	state.Join(gaps)
	require.Equal(t, keys, runs())
	require.Nil(t, CloseGaps(state, m))
}

// What silos of the first release make of a draft, others must make bit for bit while they are in one cluster.
func TestLeavingGaps(t *testing.T) {
	t.Parallel()

	state := newTagged()
	writerState := newTagged()
	m := &Minter{Actor: 1}
	m.LeaveGaps()

	for i := range uint64(3) {
		var delta *tagged
		var err error
		delta, err = Effect(state.Clone().ChangeSecond(putOn(i%2, NewDraft())), m, writerState)
		require.NoError(t, err)
		dots, _ := onlyDots(delta)
		if i < 2 {
			require.Equal(t, []Run{{1, i + 1, i + 1}}, dots.runs)
		} else {
			require.Equal(t, []Run{{1, 1, 1}, {1, 3, 3}}, dots.runs, "it replaces the first")
		}

		state.Join(delta)
	}

	require.True(t, writerState.IsEmpty())
}

// byHand is a composition that knows nothing of how this package walks over one.
type byHand struct {
	*Pair[*Counter, *Set[string]]
	asked int
}

func (h *byHand) pair() *Pair[*Counter, *Set[string]] {
	if h == nil {
		return nil
	}
	return h.Pair
}

func (h *byHand) Join(d *byHand) *byHand {
	if n := h.Pair.Join(d.pair()); n != nil {
		return &byHand{Pair: n}
	}
	return nil
}
func (h *byHand) LessOrEqual(o *byHand) bool      { return h.pair().LessOrEqual(o.pair()) }
func (h *byHand) Equal(o *byHand) bool            { return h.pair().Equal(o.pair()) }
func (h *byHand) Clone() *byHand                  { return &byHand{Pair: h.pair().Clone()} }
func (h *byHand) IsEmpty() bool                   { return h.pair().IsEmpty() }
func (h *byHand) Parts() []*byHand                { return nil }
func (h *byHand) Since(b []byte) (*byHand, error) { return nil, nil }

// Effect notes a visit, which is a change: it must not be taken for the closing of a gap.
func (h *byHand) Effect(m *Minter, writerState *byHand) (*byHand, error) {
	h.asked++
	b, err := Effect(h.Second(), m, writerState.Second())
	if err != nil {
		return nil, err
	}

	return &byHand{Pair: NewPair(writerState.First().Add(m.Actor, 1), b)}, nil
}

// What a type of somebody else answers when it is asked for gaps may be anything. It is not taken, but what its parts
// have seen is known.
func TestGapsOfTypesByHand(t *testing.T) {
	t.Parallel()

	type both = Pair[*Set[string], *byHand]
	inner := func() *byHand { return &byHand{Pair: NewPair(NewCounter(), NewSet[string]())} }
	state := NewPair(NewSet[string](), inner())
	writerState := NewPair(NewSet[string](), inner())
	m := &Minter{Actor: 1}
	for range 5 {
		for _, change := range []func(p *both, as *Minter) *both{
			func(p *both, as *Minter) *both {
				return p.ChangeFirst(func(s *Set[string]) *Set[string] { return s.Add(as, "x") })
			},
			func(p *both, as *Minter) *both {
				return p.ChangeSecond(func(h *byHand) *byHand {
					return &byHand{Pair: h.ChangeSecond(func(s *Set[string]) *Set[string] { return s.Add(as, "y") })}
				})
			},
		} {
			delta, err := Effect(change(state.Clone(), NewDraft()), m, writerState)
			require.NoError(t, err)
			state.Join(delta)
		}
	}

	require.Equal(t, 1, state.First().Context().NumRuns())
	require.Equal(t, 1, state.Second().Second().Context().NumRuns())
	require.EqualValues(t, 5, state.Second().First().Value())

	one := &Minter{Actor: 2}
	for range 3 {
		state.First().Add(one, "x")
		state.Second().Second().Add(one, "y")
	}

	gaps := CloseGaps(state, one)
	require.NotZero(t, state.Second().asked)
	require.True(t, gaps.Second().IsEmpty())

	state.Join(gaps)
	require.Equal(t, 2, state.First().Context().NumRuns())
	require.EqualValues(t, 5, state.Second().First().Value())
}
