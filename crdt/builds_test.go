package crdt_test

import (
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// chore has other fields in each build. The codec stands for the build.
type chore struct {
	Title string
	Due   int64
}

type build = crdt.Codec[chore]

// choreCodec knows Due if maxDue is not 0, and refuses a larger one as a narrower integer would.
func choreCodec(maxDue int64) build {
	return build{
		Append: func(b []byte, c chore) []byte { return wire.AppendInt(wire.AppendString(b, 1, c.Title), 2, c.Due) },
		Decode: func(b []byte) (c chore, err error) {
			err = wire.EachField(b, func(f wire.Field) (err error) {
				if f.Number == 1 {
					c.Title, err = f.String()
				} else if maxDue > 0 {
					c.Due, err = f.Int()
					if c.Due > maxDue {
						return f.Errorf("it does not fit")
					}
				}

				return err
			})

			return c, err
		},
	}
}

var (
	wide, narrow, lacking = choreCodec(1 << 40), choreCodec(1), choreCodec(0)

	tax, tax1, tax2, rent2 = chore{"tax", 0}, chore{"tax", 1}, chore{"tax", 2}, chore{"rent", 2}
)

// via returns a state as another build decodes it.
func via[L crdt.Lattice[L]](t *testing.T, l L, from, to crdt.Codec[L]) L {
	t.Helper()
	out, err := to.Decode(from.Append(nil, l))
	require.NoError(t, err)
	return out
}

// passesOn checks that builds which lack a field, or have a narrower one, treat the bytes of random changes as their writer does.
func passesOn[L crdt.Lattice[L]](t *testing.T, name string, codec func(build) crdt.Codec[L], change func(l L, m *crdt.Minter, at int64, a, b chore) L) {
	t.Run(name, func(t *testing.T) {
		for seed := range uint64(8) {
			r := rand.New(rand.NewPCG(seed, 0))
			some := func() chore { return chore{[]string{"", "tax", "rent"}[r.IntN(3)], int64(r.IntN(3))} }
			writer := codec(wide)
			other := codec([]build{lacking, narrow}[seed%2])
			same := func(want, got L) {
				t.Helper()
				require.Equal(t, writer.Append(nil, want), other.Append(nil, got), "seed %d", seed)
			}

			state := crdt.EmptyState(writer)
			copied := crdt.EmptyState(other)
			earlier := crdt.EmptyState(writer)
			for i := range 30 {
				// The writer's build and the other one put the same draft into effect, as two ledgers do.
				draft := crdt.Observe(state, change(state.Clone(), crdt.NewDraft(), crdt.DraftTime, some(), some()), int64(i))
				minters := [2]crdt.Minter{{Actor: crdt.Actor(1 + i)}, {Actor: crdt.Actor(1 + i)}}
				delta, err := crdt.Effect(draft, &minters[0], crdt.EmptyState(writer))
				require.NoError(t, err)
				theirs, err := crdt.Effect(via(t, draft, writer, other), &minters[1], crdt.EmptyState(other))
				require.NoError(t, err)

				same(delta, theirs)
				same(state.Join(delta), copied.Join(theirs))
				same(state, copied.Clone())
				require.True(t, copied.Equal(via(t, state, writer, other)), "seed %d", seed)
				require.Equal(t, state.Hash(), copied.Hash(), "seed %d", seed)
				require.Equal(t, state.Digest(), copied.Digest(), "seed %d", seed)

				if i == 10 {
					earlier = state.Clone()
				}
			}

			chunks, err := crdt.Pieces(copied, earlier.Digest(), other, 60)
			require.NoError(t, err)

			for chunk := range chunks {
				delta, err := writer.Decode(chunk)
				require.NoError(t, err)
				earlier.Join(delta)
			}

			same(earlier, copied)
			whole := crdt.EmptyState(other)
			for _, part := range copied.Parts() {
				whole.Join(part)
			}

			same(state, whole)
		}
	})
}

type (
	choreSets   = *crdt.ORMap[chore, *crdt.SetStore[chore]]
	choreValues = *crdt.ValueStore[chore]
	choreMaps   = *crdt.MapStore[chore, choreValues]
)

func choreSetsCodec(b build) crdt.Codec[choreSets] { return crdt.ORMapCodec(b, crdt.SetStoreCodec(b)) }

func choreMapCodec(b build) crdt.Codec[*crdt.RegisterMap[chore, chore]] {
	return crdt.RegisterMapCodec(b, b)
}

func addUnder(m choreSets, as *crdt.Minter, k, e chore) choreSets {
	return m.Update(k, func(s *crdt.SetStore[chore]) crdt.Change[*crdt.SetStore[chore]] { return s.Add(as, e) })
}

func TestEveryTypePassesOnWhatItsBuildCannotRead(t *testing.T) {
	t.Parallel()

	passesOn(t, "Set", crdt.SetCodec, func(s *crdt.Set[chore], m *crdt.Minter, _ int64, a, b chore) *crdt.Set[chore] {
		if b.Due == 0 {
			return s.Remove(a)
		}
		return s.Add(m, a, b)
	})

	passesOn(t, "RWSet", crdt.RWSetCodec, func(s *crdt.RWSet[chore], m *crdt.Minter, _ int64, a, b chore) *crdt.RWSet[chore] {
		if b.Due == 0 {
			return s.Remove(m, a)
		}
		return s.Add(m, a, b)
	})

	passesOn(t, "GSet", crdt.GSetCodec, func(s *crdt.GSet[chore], _ *crdt.Minter, _ int64, a, b chore) *crdt.GSet[chore] {
		return s.Add(a, b)
	})

	passesOn(t, "TwoPhaseSet", crdt.TwoPhaseSetCodec, func(s *crdt.TwoPhaseSet[chore], _ *crdt.Minter, _ int64, a, b chore) *crdt.TwoPhaseSet[chore] {
		if b.Due == 0 {
			return s.Remove(a)
		}
		return s.Add(a)
	})

	passesOn(t, "Register", crdt.RegisterCodec, func(r *crdt.Register[chore], m *crdt.Minter, at int64, a, _ chore) *crdt.Register[chore] {
		return r.Set(at, m.Actor, a)
	})
	passesOn(t, "MVRegister", crdt.MVRegisterCodec, func(r *crdt.MVRegister[chore], m *crdt.Minter, _ int64, a, _ chore) *crdt.MVRegister[chore] {
		return r.Set(m, a)
	})
	passesOn(t, "IVar", crdt.IVarCodec, func(x *crdt.IVar[chore], _ *crdt.Minter, _ int64, a, _ chore) *crdt.IVar[chore] {
		delta, _ := x.Set(a) // only the first counts
		return delta
	})

	passesOn(t, "RegisterMap", choreMapCodec, func(r *crdt.RegisterMap[chore, chore], m *crdt.Minter, at int64, a, b chore) *crdt.RegisterMap[chore, chore] {
		if b.Title == "" {
			return r.Remove(at, m.Actor, a)
		}
		return r.Set(at, m.Actor, a, b)
	})

	passesOn(t, "ORMap", choreSetsCodec, func(s choreSets, m *crdt.Minter, _ int64, a, b chore) choreSets {
		if b.Title == "" {
			return s.Remove(a)
		}
		return addUnder(s, m, a, b)
	})

	passesOn(t, "nested ORMap", func(b build) crdt.Codec[*crdt.ORMap[chore, choreMaps]] {
		return crdt.ORMapCodec(b, crdt.MapStoreCodec(b, crdt.ValueStoreCodec(b)))
	}, func(s *crdt.ORMap[chore, choreMaps], m *crdt.Minter, _ int64, a, b chore) *crdt.ORMap[chore, choreMaps] {
		return s.Update(a, func(inner choreMaps) crdt.Change[choreMaps] {
			return inner.Update(b, func(v choreValues) crdt.Change[choreValues] { return v.Set(m, a) })
		})
	})

	passesOn(t, "GMap", func(b build) crdt.Codec[*crdt.GMap[chore, *crdt.Set[chore]]] {
		return crdt.GMapCodec(b, crdt.SetCodec(b))
	}, func(g *crdt.GMap[chore, *crdt.Set[chore]], m *crdt.Minter, _ int64, a, b chore) *crdt.GMap[chore, *crdt.Set[chore]] {
		return g.Update(a, func(s *crdt.Set[chore]) *crdt.Set[chore] { return s.Add(m, b) })
	})

	passesOn(t, "Graph", crdt.GraphCodec, func(g *crdt.Graph[chore], m *crdt.Minter, _ int64, a, b chore) *crdt.Graph[chore] {
		if delta, err := g.AddEdge(m, a, b); err == nil {
			return delta
		}
		return g.AddVertex(m, a)
	})

	passesOn(t, "TwoPhaseGraph", crdt.TwoPhaseGraphCodec, func(g *crdt.TwoPhaseGraph[chore], _ *crdt.Minter, _ int64, a, b chore) *crdt.TwoPhaseGraph[chore] {
		delta, err := g.AddEdge(a, b)
		if err != nil {
			delta, _ = g.AddVertex(a)
		}
		return delta
	})

	passesOn(t, "PartialOrder", crdt.PartialOrderCodec, func(o *crdt.PartialOrder[chore], _ *crdt.Minter, _ int64, a, b chore) *crdt.PartialOrder[chore] {
		delta, err := o.Add(a, crdt.At(b), crdt.End[chore]())
		if err != nil {
			delta, _ = o.Add(b, crdt.Start[chore](), crdt.End[chore]())
		}
		return delta
	})
}

func TestABuildShowsElementsThatItCannotTellApartOnce(t *testing.T) {
	t.Parallel()

	all := []chore{tax1, tax2, rent2}
	m := &crdt.Minter{Actor: 1}
	shown := []chore{tax, {Title: "rent"}}
	t.Run("Set", func(t *testing.T) {
		set := crdt.NewSet[chore]()
		set.Add(m, all...)
		old := via(t, set, crdt.SetCodec(wide), crdt.SetCodec(lacking))
		require.Equal(t, shown, slices.Collect(old.All()))
		require.Equal(t, 2, old.Len())

		set.Join(old.Add(m, tax))
		require.Equal(t, 4, set.Len(), "an add has replaced other bytes")
		set.Join(old.Remove(tax))
		require.Equal(t, []chore{rent2}, slices.Collect(set.All()))
	})

	t.Run("RWSet", func(t *testing.T) {
		set, old := crdt.NewRWSet[chore](), crdt.NewRWSet[chore]()
		var told []string
		tell := func(delta *crdt.RWSet[chore]) {
			old.JoinTrace(via(t, delta, crdt.RWSetCodec(wide), crdt.RWSetCodec(lacking)),
				func(c chore) { told = append(told, "+"+c.Title) }, func(c chore) { told = append(told, "-"+c.Title) })
		}

		tell(set.Add(m, all...))
		tell(set.Remove(m, tax1))
		require.ElementsMatch(t, shown, slices.Collect(old.All()))

		tell(set.Remove(m, rent2))
		require.Equal(t, []string{"+tax", "+rent", "-rent"}, told)
		set.Join(old.Remove(m, tax))
		require.Zero(t, set.Len()+old.Len())
	})

	t.Run("GSet", func(t *testing.T) {
		set, old := crdt.NewGSet(wide), crdt.NewGSet(lacking)
		var told []chore
		for _, c := range append(all, tax) {
			old.JoinTrace(via(t, set.Add(c), crdt.GSetCodec(wide), crdt.GSetCodec(lacking)), func(c chore) { told = append(told, c) })
			require.Equal(t, len(told), old.Len())
		}

		require.Equal(t, shown, told)
		require.Equal(t, shown, slices.Collect(old.All()))
	})

	t.Run("TwoPhaseSet", func(t *testing.T) {
		set := crdt.NewTwoPhaseSet(wide)
		codec := crdt.TwoPhaseSetCodec[chore]
		set.Add(all...)
		set.Remove(tax1)
		old := via(t, set, codec(wide), codec(lacking))
		require.Equal(t, shown, slices.Collect(old.All()))

		set.Join(via(t, old.Remove(tax), codec(lacking), codec(wide)))
		require.Equal(t, []chore{rent2}, slices.Collect(set.All()))
		require.Equal(t, 1, old.Len())
	})

	t.Run("PartialOrder", func(t *testing.T) {
		order := crdt.NewPartialOrder(wide)
		codec := crdt.PartialOrderCodec[chore]

		for _, c := range all {
			_, err := order.Add(c, crdt.Start[chore](), crdt.End[chore]())
			require.NoError(t, err)
		}

		delta, err := via(t, order, codec(wide), codec(lacking)).Remove(tax)
		require.NoError(t, err)
		order.Join(via(t, delta, codec(lacking), codec(wide)))
		require.Equal(t, []chore{rent2}, slices.Collect(order.All()))
	})

	t.Run("RegisterMap", func(t *testing.T) {
		entries := crdt.NewRegisterMap(wide, wide)
		old := crdt.NewRegisterMap(lacking, lacking)
		told := map[[2]chore]int{}
		tell := func(delta *crdt.RegisterMap[chore, chore], want map[chore]chore) {
			old.JoinTrace(via(t, delta, choreMapCodec(wide), choreMapCodec(lacking)),
				func(k, v chore) { told[[2]chore{k, v}]++ }, func(k, v chore) { told[[2]chore{k, v}]-- })
			maps.DeleteFunc(told, func(_ [2]chore, n int) bool { return n == 0 })
			require.Equal(t, want, maps.Collect(old.All()))
			require.Equal(t, map[[2]chore]int{{tax, want[tax]}: 1}, told)
			require.Equal(t, 1, old.Len())
		}

		tell(entries.Set(1, 1, tax1, tax2), map[chore]chore{tax: tax})
		tell(entries.Set(2, 1, tax2, rent2), map[chore]chore{tax: {Title: "rent"}})
		tell(entries.Remove(3, 1, tax2), map[chore]chore{tax: tax})
		entries.Join(via(t, old.Remove(4, 1, tax), choreMapCodec(lacking), choreMapCodec(wide)))
		require.Zero(t, entries.Len()+old.Len())
	})

	t.Run("ORMap", func(t *testing.T) {
		sets := crdt.NewORMap[chore, *crdt.SetStore[chore]]()
		addUnder(sets, m, tax1, tax1)
		addUnder(sets, m, tax2, rent2)
		old := via(t, sets, choreSetsCodec(wide), choreSetsCodec(lacking))
		under, _ := old.Get(tax)
		require.Equal(t, shown, slices.Collect(under.All()))
		require.Equal(t, 1, old.Len())

		sets.Join(old.Remove(tax))
		require.Zero(t, sets.Len()+old.Len())
	})

	t.Run("MVRegister", func(t *testing.T) {
		one := crdt.NewMVRegister(wide)
		two := crdt.NewMVRegister(wide)
		one.Set(m, tax1)
		one.Join(two.Set(m, tax2))
		require.Equal(t, []chore{tax}, via(t, one, crdt.MVRegisterCodec(wide), crdt.MVRegisterCodec(lacking)).Values())
		require.Equal(t, []chore{tax1}, via(t, one, crdt.MVRegisterCodec(wide), crdt.MVRegisterCodec(narrow)).Values())
	})
}

func TestReadersDoNotGetWhatTheirBuildCannotDecode(t *testing.T) {
	t.Parallel()
	set := crdt.NewSet[chore]()
	old := crdt.NewSet[chore]()
	m := &crdt.Minter{Actor: 1}
	var told []chore
	tell := func(c chore, _ crdt.Dot) { told = append(told, c) }
	old.JoinTrace(via(t, set.Add(m, tax1, tax2, rent2), crdt.SetCodec(wide), crdt.SetCodec(narrow)), tell, tell)
	old.JoinTrace(set.Remove(rent2), tell, tell)
	require.Equal(t, []chore{tax1}, told)
	require.Equal(t, []chore{tax1}, slices.Collect(old.All()))
	require.Equal(t, 1, old.Len())
	require.False(t, old.Contains(chore{}))
	require.Nil(t, old.Remove(chore{}))
	old.Add(m, chore{})
	require.Equal(t, 2, old.Len())
	require.Equal(t, 3, via(t, old, crdt.SetCodec(narrow), crdt.SetCodec(wide)).Len())

	_, held := via(t, crdt.NewRegister(wide).Set(1, 1, tax2), crdt.RegisterCodec(wide), crdt.RegisterCodec(narrow)).Get()
	require.False(t, held)

	strict := build{Append: wide.Append, Decode: func([]byte) (chore, error) { return chore{}, errors.New("no chore") }}
	_, err := crdt.DecodeSet(set.Append(nil, wide), strict)
	require.ErrorContains(t, err, "no chore", "only errors that depend on the build are passed over")
	_, err = crdt.EncodedCodec(wide).Decode([]byte{0x0a, 5})
	require.Error(t, err, "no build writes half a field")
}

// requireCompleteBytesWin checks that the bytes with a field win over those without it, in either order.
func requireCompleteBytesWin[L crdt.Lattice[L]](t *testing.T, name string, codec crdt.Codec[L], with func(l L, c chore)) {
	t.Run(name, func(t *testing.T) {
		state := func(c chore) L {
			l := crdt.EmptyState(codec)
			with(l, c)
			return via(t, l, codec, codec)
		}

		full := state(tax1)
		stripped := state(tax)
		third := state(tax)
		require.False(t, full.LessOrEqual(stripped))
		require.False(t, full.Equal(stripped))
		require.True(t, full.Join(stripped).IsEmpty())

		third.Join(via(t, stripped.Join(full), codec, codec))
		for _, l := range []L{full, stripped, third} {
			require.Equal(t, codec.Append(nil, state(tax1)), codec.Append(nil, l))
		}

		require.True(t, stripped.Join(full).IsEmpty())
	})
}

func TestFullerBytesOfTheSameWriteWin(t *testing.T) {
	t.Parallel()

	m := func() *crdt.Minter { return &crdt.Minter{Actor: 1} }
	requireCompleteBytesWin(t, "Set", crdt.SetCodec(wide), func(s *crdt.Set[chore], c chore) { s.Add(m(), rent2, c) })
	requireCompleteBytesWin(t, "Set of an old build", crdt.SetCodec(lacking), func(s *crdt.Set[chore], c chore) { s.Add(m(), rent2, c) })
	requireCompleteBytesWin(t, "RWSet", crdt.RWSetCodec(wide), func(s *crdt.RWSet[chore], c chore) { s.Add(m(), c) })
	requireCompleteBytesWin(t, "MVRegister", crdt.MVRegisterCodec(wide), func(r *crdt.MVRegister[chore], c chore) { r.Set(m(), c) })
	requireCompleteBytesWin(t, "key of an ORMap", choreSetsCodec(wide), func(s choreSets, c chore) { addUnder(s, m(), c, rent2) })
	requireCompleteBytesWin(t, "value of an ORMap", choreSetsCodec(wide), func(s choreSets, c chore) { addUnder(s, m(), rent2, c) })
	requireCompleteBytesWin(t, "Register", crdt.RegisterCodec(wide), func(r *crdt.Register[chore], c chore) { r.Set(1, 1, c) })

	nested := build{ // the added field takes its length from 255 to 257
		Append: func(b []byte, c chore) []byte {
			return wire.AppendBytes(b, 1, wide.Append(nil, chore{string(make([]byte, 252)), c.Due}))
		},
		Decode: func(b []byte) (chore, error) { return wide.Decode(b[3:]) },
	}

	requireCompleteBytesWin(t, "nested field", choreMapCodec(nested), func(r *crdt.RegisterMap[chore, chore], c chore) { r.Set(1, 1, rent2, c) })
}

// board has the field visits in one layout only.
type board struct {
	name   *crdt.Register[string]
	visits *crdt.Counter
}

func TestAStructKeepsAFieldThatItsBuildLacks(t *testing.T) {
	t.Parallel()

	name := crdt.Field(2, "name", func(b *board) **crdt.Register[string] { return &b.name }, crdt.RegisterCodec(crdt.StringCodec[string]()))
	visits := crdt.Field(3, "visits", func(b *board) **crdt.Counter { return &b.visits }, crdt.CodecOf(crdt.DecodeCounter))
	before := crdt.NewLayout("board", name)
	after := crdt.NewLayout("board", name, visits)

	send := func(from, to *crdt.Layout[board], delta, state *board) (novelty *board) {
		decoded, err := to.Decode(from.Append(nil, delta))
		require.NoError(t, err)
		return to.Join(state, decoded)
	}

	repair := func(from, to *crdt.Layout[board], source, state *board) (novelty *board) {
		delta, err := from.Since(source, to.Digest(state))
		require.NoError(t, err)
		return send(from, to, delta, state)
	}

	writer := after.New()
	old := before.New()
	older := before.New()

	for i := range 20 {
		delta := &board{name: writer.name.Set(int64(i), 1, "ada"), visits: writer.visits.Add(crdt.Actor(1+i%3), 1)}
		require.NotNil(t, send(after, before, delta, old))
		require.Nil(t, send(after, before, delta, old))
	}

	repair(before, before, old, older)
	require.Equal(t, before.Hash(old), before.Hash(older))
	upgraded := after.New()
	send(before, after, before.Clone(older), upgraded)
	require.True(t, after.Equal(writer, upgraded), "an upgraded replica lacks what it has kept")

	writer.visits.Add(9, 1) // this delta is lost
	send(before, before, repair(after, before, writer, old), older)

	for _, state := range []*board{old, older} {
		require.Equal(t, after.Hash(writer), before.Hash(state))
		require.Equal(t, 2, before.Size(state), "one summary replaces all parts")
		require.Nil(t, repair(after, before, writer, state))
		require.Nil(t, repair(before, after, state, writer))
	}

	draft := &board{visits: crdt.NewCounter().Add(crdt.NewDraft().Actor, 1)}
	foreign, err := before.Decode(after.Append(nil, draft))
	require.NoError(t, err)
	_, err = before.Effect(before.Observe(old, foreign, 1), &crdt.Minter{Actor: 1}, before.New())
	require.Equal(t, &crdt.UnknownField{Struct: "board", Number: 3}, err)
}

func TestListsKeepElementsOfOtherBuilds(t *testing.T) {
	t.Parallel()
	m := &crdt.Minter{Actor: 1}
	codec := crdt.MovableListCodec[chore]
	l := crdt.NewMovableList(wide)
	_, err := l.Splice(m, 0, 0, rent2, tax1, tax)
	require.NoError(t, err)
	_, err = l.Move(m, 0, 1)
	require.NoError(t, err)
	require.True(t, l.Equal(via(t, via(t, l, codec(wide), codec(lacking)), codec(lacking), codec(wide))))

	old := via(t, l, codec(wide), codec(narrow))
	require.Equal(t, []chore{tax1, tax}, old.Values())
	require.True(t, crdt.Hides(old) && !crdt.Hides(l))
	require.Equal(t, l.Digest(), old.Digest())
	_, err = old.Splice(m, 0, 2)
	require.NoError(t, err)
	require.Equal(t, []chore{rent2}, via(t, old, codec(narrow), codec(wide)).Values())
}
