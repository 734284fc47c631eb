package crdt

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	admitNow                         = int64(1000 * time.Hour)
	admitHere, admitOther, admitGone = 2*FirstOpening + 1, 2*FirstOpening + 2, 2*FirstOpening + 3
)

func ofStranger() *Admission {
	return &Admission{Maker: admitHere, Now: admitNow, Stranger: true, Member: func(a Actor) bool { return a == 1 || a == admitHere || a == admitOther }}
}

func judged[L Lattice[L]](draft, state L, a *Admission) *Admission {
	Admit(draft, state, a)
	return a
}

func requireFault(t *testing.T, fault Fault, a *Admission) {
	t.Helper()
	require.NotNil(t, a.Refused)
	require.Equal(t, fault, a.Refused.Fault, a.Refused.Reason)
}

// admitsDots checks a type of which write makes a dot, and replaces those that are there.
func admitsDots[L Lattice[L]](t *testing.T, empty func() L, write func(L, *Minter) L) {
	for _, actor := range []Actor{1, admitOther, admitGone} {
		state, invented := empty(), empty()
		write(state, &Minter{Actor: actor})
		require.Nil(t, judged(write(state.Clone(), NewDraft()), state, ofStranger()).Refused)

		write(invented, &Minter{Actor: actor, Next: 5})
		draft := write(invented.Clone(), NewDraft())
		require.Nil(t, judged(draft, state, &Admission{Maker: admitHere}).Refused, "the application is trusted")

		a := judged(draft, state, ofStranger())
		if actor == admitGone {
			require.Nil(t, a.Refused, "an honest writer may have seen its last writes")
			for i := range Actor(maxLost) {
				other := empty()
				write(other, &Minter{Actor: 100 + i})
				invented.Join(other)
			}

			draft = write(invented, NewDraft())
			a = judged(draft, state, ofStranger())
			require.True(t, a.Refused == nil && a.Changed, "one run is too many")

			a = judged(draft, state, ofStranger())
			require.True(t, a.Refused == nil && !a.Changed, "it was dropped")
			continue
		}

		requireFault(t, Unseen, a)
		require.Equal(t, actor, a.Refused.Actor)
	}

	state := empty()
	write(state, &Minter{Actor: admitHere, Next: 41})
	require.EqualValues(t, 42, judged(write(empty(), NewDraft()), state, ofStranger()).Last)
}

// admitCard is a struct with a Layout, and admitWrapper a type that keeps something itself. They have only the methods that are called.
type (
	admitCard struct {
		Lattice[*admitCard]
		Tags *Set[string]
	}
	admitWrapper struct {
		Lattice[*admitWrapper]
		tags    *Set[string]
		effects int
	}
)

var admitLayout = NewLayout("Card", Field(2, "tags", func(c *admitCard) **Set[string] { return &c.Tags }, SetCodec(StringCodec[string]())))

func (c *admitCard) IsEmpty() bool                { return admitLayout.IsEmpty(c) }
func (c *admitCard) Clone() *admitCard            { return admitLayout.Clone(c) }
func (c *admitCard) Join(d *admitCard) *admitCard { return admitLayout.Join(c, d) }
func (c *admitCard) Effect(m *Minter, writerState *admitCard) (*admitCard, error) {
	return admitLayout.Effect(c, m, writerState)
}

func (w *admitWrapper) IsEmpty() bool { return w == nil || w.tags.IsEmpty() }
func (w *admitWrapper) Join(d *admitWrapper) *admitWrapper {
	return &admitWrapper{tags: w.tags.Join(d.tags)}
}
func (w *admitWrapper) Clone() *admitWrapper {
	if w == nil {
		return &admitWrapper{tags: NewSet[string]()}
	}
	return &admitWrapper{tags: w.tags.Clone()}
}

func (w *admitWrapper) Effect(m *Minter, writerState *admitWrapper) (*admitWrapper, error) {
	writerState.effects++
	tags, err := w.tags.Effect(m, writerState.tags)
	return &admitWrapper{tags: tags}, err
}

func TestAStrangerRemovesOnlyDotsThatWereMade(t *testing.T) {
	text := StringCodec[string]()
	add := func(s *Set[string], m *Minter) *Set[string] { return s.Add(m, "x") }
	admitsDots(t, NewSet[string], add)
	admitsDots(t, NewRWSet[string], func(s *RWSet[string], m *Minter) *RWSet[string] { return s.Remove(m, "x") })
	admitsDots(t, NewEWFlag, (*EWFlag).Enable)
	admitsDots(t, NewDWFlag, (*DWFlag).Enable)
	admitsDots(t, NewGraph[string], func(g *Graph[string], m *Minter) *Graph[string] { return g.AddVertex(m, "x") })
	admitsDots(t, func() *MVRegister[string] { return NewMVRegister(text) },
		func(r *MVRegister[string], m *Minter) *MVRegister[string] { return r.Set(m, "x") })
	admitsDots(t, NewORMap[string, *FlagStore], func(flags *ORMap[string, *FlagStore], m *Minter) *ORMap[string, *FlagStore] {
		return flags.Update("x", func(f *FlagStore) Change[*FlagStore] { return f.Enable(m) })
	})

	type sets = GMap[string, *Set[string]]
	type pair = Pair[*Counter, *sets]
	type versioned = LexPair[*GCounter, *pair]
	empty := func() *versioned {
		return NewLexPair(NewGCounter(), NewPair(NewCounter(), NewGMap(text, NewSet[string])))
	}
	admitsDots(t, empty, func(v *versioned, m *Minter) *versioned {
		return v.ChangeSecond(func(p *pair) *pair {
			return p.ChangeSecond(func(s *sets) *sets { return s.Update("k", func(s *Set[string]) *Set[string] { return add(s, m) }) })
		})
	})
	admitsDots(t, admitLayout.New, func(c *admitCard, m *Minter) *admitCard { return &admitCard{Tags: add(c.Tags, m)} })
	admitsDots(t, (*admitWrapper)(nil).Clone, func(w *admitWrapper, m *Minter) *admitWrapper { return &admitWrapper{tags: add(w.tags, m)} })

	state := &admitWrapper{tags: NewSet[string]()}
	Admit(&admitWrapper{tags: add(NewSet[string](), NewDraft())}, state, ofStranger())
	require.Zero(t, state.effects, "the state is not changed")
}

func TestObservedDotsOfASetMustHaveArrived(t *testing.T) {
	s := NewSet[string]()
	s.Add(&Minter{Actor: 1}, "x")
	s.Add(&Minter{Actor: 1, Next: 2}, "z")

	for counter, arrived := range map[uint64]bool{1: true, 2: false, 3: true, 4: false} {
		a := ofStranger()
		elements := s.AdmitObserved([]Dot{{1, counter}, {FirstOpening, 1}}, StringCodec[string](), a)
		require.Equal(t, arrived, a.Refused == nil)
		require.Equal(t, arrived, len(elements) == 1)
	}
}

func TestARemovalLosesOnlyLostDotsThatAreTooMany(t *testing.T) {
	state := NewSet[uint64]()
	seen := NewSet[uint64]()
	m := &Minter{Actor: admitGone}

	for n := range uint64(3 * maxLost) {
		seen.Add(&Minter{Actor: 100, Next: 2 * n}, n)
	}

	state.Join(seen.Add(m, 1000))
	seen.Add(m, 1001)
	op := seen.Prepare(SetOp[uint64]{Remove: slices.Collect(seen.All())})
	draft := seen.Clone().Clear()

	a := ofStranger()
	require.Len(t, state.AdmitObserved(op.Observed, UintCodec[uint64](), a), 1)
	require.True(t, a.Refused == nil && a.Changed)
	require.Nil(t, judged(draft, state, ofStranger()).Refused)

	for _, delta := range []*Set[uint64]{op.Effect(nil), draft} {
		require.Equal(t, maxLost+1, delta.Context().NumRuns())
		require.EqualValues(t, 1, delta.Context().Max(admitGone))
	}
}

func TestAMinterIsToldOfDotsThatAreDeadAlready(t *testing.T) {
	last := func(runs ...Run) *Admission {
		a := ofStranger()
		held := &Context{runs: runs}
		a.Mints(held)
		return a
	}
	require.EqualValues(t, 900, last(Run{admitHere, 1, 3}, Run{admitHere, 10, 900}, Run{admitOther, 1, 1000}).Last)
	require.EqualValues(t, 3, last(Run{admitHere, 1, 3}, Run{admitHere, math.MaxUint64, math.MaxUint64}).Last)

	requireFault(t, Full, last(Run{admitHere, 1, math.MaxUint64}))
}

// keepsRoom has a stranger add all that is admitted, from the largest amounts down. Smaller ones must still be.
func keepsRoom[L Lattice[L]](t *testing.T, empty func() L, add func(L, Actor, int64) L) {
	state := empty()
	try := func(n int64, a *Admission) *Admission { return judged(add(empty(), draftActor, n), state, a) }
	requireFault(t, TooMuch, try(MaxAmount+1, ofStranger()))
	promised := ofStranger()
	promised.Promised = math.MaxUint64
	requireFault(t, Full, try(SmallAmount+1, promised))

	for n := int64(MaxAmount); n >= 1<<50; n /= 2 {
		writes := int64(0)
		for ; try(n, ofStranger()).Refused == nil; writes++ {
			add(state, admitHere, n)
		}
		require.GreaterOrEqual(t, writes, reservePerBit/n, "writes of %d", n)
	}

	require.Nil(t, try(1<<40, ofStranger()).Refused)
	if signed, ok := any(state).(interface{ Value() int64 }); ok {
		first := any(add(empty(), admitHere, 1)).(interface{ Value() int64 })
		require.Equal(t, first.Value() > 0, signed.Value() > 0, "the value has not wrapped around")
	}

	for range 3 {
		add(state, admitHere, math.MaxInt64)
	}

	requireFault(t, Full, try(1, &Admission{Maker: admitHere}))
}

func TestLargeAmountsLeaveRoomForSmallerOnes(t *testing.T) {
	keepsRoom(t, NewCounter, (*Counter).Add)
	keepsRoom(t, NewCounter, func(c *Counter, a Actor, n int64) *Counter { return c.Add(a, -n) })
	keepsRoom(t, NewResetCounter, (*ResetCounter).Add)
	keepsRoom(t, NewLexCounter, (*LexCounter).Add)
	keepsRoom(t, NewLexCounter, func(c *LexCounter, a Actor, n int64) *LexCounter { return c.Add(a, -n) })
	keepsRoom(t, NewGCounter, func(c *GCounter, a Actor, n int64) *GCounter { return c.Add(a, uint64(n)) })
	keepsRoom(t, NewBoundedCounter, func(c *BoundedCounter, a Actor, n int64) *BoundedCounter { return c.Inc(a, uint64(n)) })
}

func TestAStrangerResetsOnlyWhatWasAdded(t *testing.T) {
	reset := func(of Actor, n int64) *ResetCounter {
		c := NewResetCounter()
		c.Add(of, n)
		return c.Reset()
	}
	state := NewResetCounter()
	state.Add(admitOther, 5)
	state.Add(admitGone, 5)
	require.Nil(t, judged(reset(admitOther, 5), state, ofStranger()).Refused)
	requireFault(t, Unseen, judged(reset(admitOther, 6), state, ofStranger()))
	requireFault(t, Unseen, judged(reset(1, -1), state, ofStranger()))

	draft := reset(admitGone, 1000)
	require.True(t, judged(draft, state, ofStranger()).Changed)
	require.True(t, draft.Equal(reset(admitGone, 5)))

	state.Join(reset(admitHere, 1000))
	requireFault(t, Full, judged(NewResetCounter().Add(draftActor, 1), state, ofStranger()))
}

func TestAStrangerNeitherInventsNorDestroysRights(t *testing.T) {
	state := NewBoundedCounter()
	state.Inc(admitOther, 10)
	invented := state.Clone()
	invented.Inc(admitGone, 1000)
	draft, err := invented.Transfer(admitGone, admitHere, 1000)
	require.NoError(t, err)
	draft.Inc(draftActor, 1)
	require.True(t, judged(draft, state, ofStranger()).Changed)
	require.True(t, draft.Equal(NewBoundedCounter().Inc(draftActor, 1)))

	for to, admitted := range map[Actor]bool{admitOther: true, 12345: false} {
		gift, err := state.Clone().Transfer(draftActor, to, 10)
		require.NoError(t, err)
		require.Equal(t, admitted, judged(gift, state, ofStranger()).Refused == nil)
	}
}

func TestAStrangerChoosesNoTimeFarAhead(t *testing.T) {
	text := StringCodec[string]()
	bound := admitNow + int64(DefaultMaxDrift)
	written := func(at int64, a Actor) *Register[string] { return NewRegister(text).Set(at, a, "x") }
	register := written(math.MaxInt64-1, draftActor)
	require.True(t, judged(register, nil, ofStranger()).Changed)
	require.Equal(t, bound, register.Timestamp())

	registers := NewRegisterMap(text, text).Remove(math.MaxInt64-1, draftActor, "k")
	Admit(registers, nil, ofStranger())
	require.Equal(t, bound, registers.MaxTimestamp())
	require.False(t, judged(written(DraftTime, draftActor), nil, ofStranger()).Changed)

	handed := func(at, held int64) *Admission {
		a := ofStranger()
		a.Handed = true
		return judged(written(at, draftActor), written(held, admitOther), a)
	}

	const minute, year = int64(time.Minute), int64(365 * 24 * time.Hour)
	require.Nil(t, handed(admitNow+year, admitNow).Refused, "a wrong clock, which the ledger corrects")
	require.Nil(t, handed(admitNow-year, admitNow+minute).Refused, "an old write, which has not seen the value")

	requireFault(t, Early, handed(admitNow+minute+1, admitNow+minute))
	requireFault(t, Hopeless, handed(admitNow+year+1, admitNow+year))
	requireFault(t, Hopeless, judged(written(DraftTime, draftActor), written(math.MaxInt64, admitOther), &Admission{}))
}

func TestTheFirstPartOfALexPairIsNotBelieved(t *testing.T) {
	text := StringCodec[string]()
	dated := func(at int64) *LexPair[*Register[string], *Counter] {
		return NewLexPair(NewRegister(text).Set(at, admitOther, "x"), NewCounter())
	}
	require.Nil(t, judged(dated(math.MaxInt64-5), dated(math.MaxInt64-5), ofStranger()).Refused)
	requireFault(t, Unseen, judged(dated(math.MaxInt64-5), dated(admitNow), ofStranger()))

	counted := func(of Actor, n uint64) *LexPair[*GCounter, *Set[string]] {
		return NewLexPair(NewGCounter().Add(of, n), NewSet[string]())
	}
	requireFault(t, Unseen, judged(counted(admitOther, 9), counted(admitOther, 3), ofStranger()))
	requireFault(t, TooMuch, judged(counted(admitGone, math.MaxUint64), counted(admitOther, 3), ofStranger()))

	many := NewGCounter()
	for i := range Actor(maxLost + 1) {
		many.Add(100+i, 1)
	}
	requireFault(t, Hopeless, judged(NewLexPair(many, NewSet[string]()), counted(admitOther, 3), ofStranger()))

	late := counted(admitOther, 2)
	late.Second().Add(&Minter{Actor: admitOther}, "x")
	removal := late.ChangeSecond((*Set[string]).Clear)
	require.Nil(t, judged(removal, counted(admitOther, 3), ofStranger()).Refused, "what it has observed was dropped since")
}
