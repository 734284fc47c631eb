package device

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	vars "github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/bank"
)

// subject is one type of variable, changed and read by the handles that applications use.
type subject struct {
	kind wire.Kind
	do   func(p wire.Place, a action)
	look func(p wire.Place) reading
	// writes says which key of a last-writer-wins type an action writes, and whether it removes it; nil for other types.
	writes func(a action) (key int, removes bool)
	counts bool // each action adds its amount
	builds bool // a sequence: it keeps the names of its writers, and an action fails with those that it builds on
}

// action is a random change. Its amount is a digit of its own in base 4, so a sum shows how often each has counted.
type action struct{ id, x, y, how int }

func (a action) amount() int64 { return 1 << (2 * a.id) }
func (a action) adds() bool    { return a.how%3 != 0 }

// reading is what a reader sees.
type reading struct {
	elements string
	sum      int64
	winners  map[int]int // the id of the write that each key shows
}

var (
	ctx  = context.Background()
	ints = crdt.IntCodec[int]()
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func ok(err error) { must(0, err) }

func sorted[E cmp.Ordered](all iter.Seq[E]) string { return fmt.Sprint(slices.Sorted(all)) }

func texts[E any](all iter.Seq[E]) string {
	var out []string
	for e := range all {
		out = append(out, fmt.Sprint(e))
	}
	return sorted(slices.Values(out))
}

func entries[K, V any](all iter.Seq2[K, V], text func(V) string) string {
	var out []string
	for k, v := range all {
		out = append(out, fmt.Sprint(k, ":", text(v)))
	}
	return sorted(slices.Values(out))
}

func winner(id int, set bool) map[int]int {
	if !set {
		return nil
	}
	return map[int]int{0: id}
}

func oneKey(action) (int, bool)         { return 0, false }
func keyOf(a action) (int, bool)        { return a.x, !a.adds() }
func quiet[L any](l L, _ error) L       { return l }
func elements(s string) reading         { return reading{elements: s} }
func shown[V any](v ...V) reading       { return reading{elements: fmt.Sprint(v)} }
func sum[N int64 | uint64](n N) reading { return reading{sum: int64(n)} }

// of is the subject of a type that drafts change.
func of[L crdt.Lattice[L]](name string, codec wire.Codec[L], do func(L, *crdt.Minter, action) L, look func(L) reading) subject {
	v := vars.Of[L](name)
	return subject{
		kind: vars.OfKind(v, codec),
		do: func(p wire.Place, a action) {
			ok(v.On(p).Mutate(ctx, func(l L, as *crdt.Minter) (L, error) { return do(l, as, a), nil }))
		},
		look: func(p wire.Place) reading { return look(must(v.On(p).Value(ctx))) },
	}
}

func (s subject) counting() subject {
	s.counts = true
	return s
}

func (s subject) writing(writes func(action) (int, bool)) subject {
	s.writes = writes
	return s
}

func changeSet(s *crdt.Set[int], as *crdt.Minter, a action) *crdt.Set[int] {
	if a.adds() {
		return s.Add(as, a.x, a.y)
	}
	return s.Remove(a.x)
}

// plain are the types with handles of their own.
func plain() []subject {
	set := vars.Set[int]("set")
	rwset := vars.RWSet[int]("rwset")
	gset := vars.GSet[int]("gset")
	counter := vars.Counter("counter")
	gcounter := vars.GCounter("gcounter")
	bounded := vars.BoundedCounter("bounded")
	register := vars.Register[int]("register")
	lww := vars.Map[int, int]("map")
	multi := vars.MVRegister[int]("multi")
	enable := vars.EWFlag("ewflag")
	disable := vars.DWFlag("dwflag")
	carts := vars.ORMap[int, *crdt.CounterStore]("carts")
	tags := vars.ORMap[int, *crdt.SetStore[int]]("tags")

	either := func(a action, yes, no func() error) {
		if a.adds() {
			no = yes
		}
		ok(no())
	}

	return []subject{{
		kind: vars.SetKind(set, ints),
		do: func(p wire.Place, a action) {
			either(a, func() error { return set.On(p).Add(ctx, a.x, a.y) }, func() error { return set.On(p).Remove(ctx, a.x) })
		},
		look: func(p wire.Place) reading { return elements(sorted(must(set.On(p).All(ctx)))) },
	}, {
		kind: vars.RWSetKind(rwset, ints),
		do: func(p wire.Place, a action) {
			either(a, func() error { return rwset.On(p).Add(ctx, a.x, a.y) }, func() error { return rwset.On(p).Remove(ctx, a.x) })
		},
		look: func(p wire.Place) reading { return elements(sorted(must(rwset.On(p).All(ctx)))) },
	}, {
		kind: vars.GSetKind(gset, ints),
		do:   func(p wire.Place, a action) { ok(gset.On(p).Add(ctx, a.id/2)) },
		look: func(p wire.Place) reading { return elements(sorted(must(gset.On(p).All(ctx)))) },
	}, {
		kind: vars.CounterKind(counter), counts: true,
		do:   func(p wire.Place, a action) { ok(counter.On(p).Add(ctx, a.amount())) },
		look: func(p wire.Place) reading { return sum(must(counter.On(p).Value(ctx))) },
	}, {
		kind: vars.GCounterKind(gcounter), counts: true,
		do:   func(p wire.Place, a action) { ok(gcounter.On(p).Add(ctx, uint64(a.amount()))) },
		look: func(p wire.Place) reading { return sum(must(gcounter.On(p).Value(ctx))) },
	}, {
		kind: vars.BoundedCounterKind(bounded), counts: true,
		do:   func(p wire.Place, a action) { ok(bounded.On(p).Add(ctx, uint64(a.amount()))) },
		look: func(p wire.Place) reading { return sum(must(bounded.On(p).Count(ctx))) },
	}, {
		kind: vars.RegisterKind(register, ints), writes: oneKey,
		do: func(p wire.Place, a action) { ok(register.On(p).Set(ctx, a.id)) },
		look: func(p wire.Place) (r reading) {
			ok(register.On(p).Read(ctx, func(l *crdt.Register[int]) { r.winners = winner(l.Get()) }))
			return r
		},
	}, {
		kind: vars.MapKind(lww, ints, ints), writes: keyOf,
		do: func(p wire.Place, a action) {
			either(a, func() error { return lww.On(p).Set(ctx, a.x, a.id) }, func() error { return lww.On(p).Remove(ctx, a.x) })
		},
		look: func(p wire.Place) reading { return winners(must(lww.On(p).All(ctx))) },
	}, {
		kind: vars.MVRegisterKind(multi, ints),
		do:   func(p wire.Place, a action) { ok(multi.On(p).Set(ctx, a.id)) },
		look: func(p wire.Place) reading { return elements(sorted(slices.Values(must(multi.On(p).Values(ctx))))) },
	}, {
		kind: vars.EWFlagKind(enable),
		do: func(p wire.Place, a action) {
			either(a, func() error { return enable.On(p).Disable(ctx) }, func() error { return enable.On(p).Enable(ctx) })
		},
		look: func(p wire.Place) reading { return shown(must(enable.On(p).On(ctx))) },
	}, {
		kind: vars.DWFlagKind(disable),
		do: func(p wire.Place, a action) {
			either(a, func() error { return disable.On(p).Enable(ctx) }, func() error { return disable.On(p).Disable(ctx) })
		},
		look: func(p wire.Place) reading { return shown(must(disable.On(p).On(ctx))) },
	}, {
		kind: vars.ORMapKind(carts, ints, crdt.CounterStoreCodec()),
		do: func(p wire.Place, a action) {
			add := func(n *crdt.CounterStore, as *crdt.Minter) crdt.Change[*crdt.CounterStore] {
				return n.Add(as, a.amount())
			}
			either(a, func() error { return carts.On(p).Update(ctx, a.x, add) }, func() error { return carts.On(p).Remove(ctx, a.x) })
		},
		look: func(p wire.Place) (r reading) {
			ok(carts.On(p).Read(ctx, func(m *crdt.ORMap[int, *crdt.CounterStore]) {
				r.elements = entries(m.All(), func(n *crdt.CounterStore) string { return fmt.Sprint(n.Value()) })
			}))
			return r
		},
	}, {
		kind: vars.ORMapKind(tags, ints, crdt.SetStoreCodec(ints)),
		do: func(p wire.Place, a action) {
			ok(tags.On(p).Update(ctx, a.x%2, func(s *crdt.SetStore[int], as *crdt.Minter) crdt.Change[*crdt.SetStore[int]] {
				if a.adds() {
					return s.Add(as, a.y)
				}
				return s.Remove(a.y)
			}))
		},
		look: func(p wire.Place) (r reading) {
			ok(tags.On(p).Read(ctx, func(m *crdt.ORMap[int, *crdt.SetStore[int]]) {
				r.elements = entries(m.All(), func(s *crdt.SetStore[int]) string { return sorted(s.All()) })
			}))
			return r
		},
	}}
}

func winners(all iter.Seq2[int, int]) reading {
	r := reading{winners: map[int]int{}}
	for k, id := range all {
		r.winners[k] = id
	}
	return r
}

// drafted are the other types of package crdt, compositions, and a generated struct.
func drafted() []subject {
	type (
		set  = *crdt.Set[int]
		sets = *crdt.Pair[set, set]
		maps = *crdt.ORMap[int, *crdt.SetStore[int]]
	)

	sets1 := crdt.SetCodec(ints)
	return []subject{
		of("of-set", sets1, changeSet, func(s set) reading { return elements(sorted(s.All())) }),
		of("graph", crdt.GraphCodec(ints), func(g *crdt.Graph[int], as *crdt.Minter, a action) *crdt.Graph[int] {
			switch a.how % 4 {
			case 0:
				return g.RemoveVertex(a.x)
			case 1:
				return quiet(g.AddEdge(as, a.x, a.y))
			}

			return g.AddVertex(as, a.x)
		}, func(g *crdt.Graph[int]) reading { return elements(sorted(g.Vertices()) + texts(g.Edges())) }),
		of("pair", crdt.PairCodec(sets1, sets1), func(p sets, as *crdt.Minter, a action) sets {
			change := func(s set) set { return changeSet(s, as, a) }
			if a.how%2 == 0 {
				return p.ChangeFirst(change)
			}
			return p.ChangeSecond(change)
		}, func(p sets) reading { return elements(sorted(p.First().All()) + sorted(p.Second().All())) }),
		of("gmap", crdt.GMapCodec(ints, sets1), func(m *crdt.GMap[int, set], as *crdt.Minter, a action) *crdt.GMap[int, set] {
			return m.Update(a.how%2, func(s set) set { return changeSet(s, as, a) })
		}, func(m *crdt.GMap[int, set]) reading {
			return elements(sorted(quiet2(m.Get(0)).All()) + sorted(quiet2(m.Get(1)).All()))
		}),
		of("of-ormap", crdt.ORMapCodec(ints, crdt.SetStoreCodec(ints)), func(m maps, as *crdt.Minter, a action) maps {
			if !a.adds() {
				return m.Remove(a.x % 2)
			}
			return m.Update(a.x%2, func(s *crdt.SetStore[int]) crdt.Change[*crdt.SetStore[int]] { return s.Add(as, a.y) })
		}, func(m maps) reading {
			return elements(entries(m.All(), func(s *crdt.SetStore[int]) string { return sorted(s.All()) }))
		}),
		of("card", crdt.CodecOf(bank.DecodeCard), func(c *bank.Card, as *crdt.Minter, a action) *bank.Card {
			delta := &bank.Card{Name: c.Name.Set(crdt.DraftTime, as.Actor, string(rune('0'+a.id))), Visits: c.Visits.Add(as.Actor, a.amount())}
			delta.Phones = c.Phones.Remove(fmt.Sprint(a.x))
			if a.adds() {
				delta.Phones = c.Phones.Add(as, fmt.Sprint(a.y))
			}

			return delta
		}, func(c *bank.Card) reading {
			r := reading{elements: sorted(c.Phones.All()), sum: c.Visits.Value()}
			if name, set := c.Name.Get(); set {
				r.winners = winner(int(name[0]-'0'), true)
			}
			return r
		}).counting().writing(oneKey),
		of("of-map", crdt.RegisterMapCodec(ints, ints), func(m *crdt.RegisterMap[int, int], as *crdt.Minter, a action) *crdt.RegisterMap[int, int] {
			if a.adds() {
				return m.Set(crdt.DraftTime, as.Actor, a.x, a.id)
			}
			return m.Remove(crdt.DraftTime, as.Actor, a.x)
		}, func(m *crdt.RegisterMap[int, int]) reading { return winners(m.All()) }).writing(keyOf),
		of("lexcounter", crdt.CodecOf(crdt.DecodeLexCounter), func(c *crdt.LexCounter, as *crdt.Minter, a action) *crdt.LexCounter {
			return c.Add(as.Actor, a.amount())
		}, func(c *crdt.LexCounter) reading { return sum(c.Value()) }).counting(),
		of("resetcounter", crdt.CodecOf(crdt.DecodeResetCounter), func(c *crdt.ResetCounter, as *crdt.Minter, a action) *crdt.ResetCounter {
			return c.Add(as.Actor, a.amount())
		}, func(c *crdt.ResetCounter) reading { return sum(c.Value()) }).counting(),
		of("twophase", crdt.TwoPhaseSetCodec(ints), func(s *crdt.TwoPhaseSet[int], _ *crdt.Minter, a action) *crdt.TwoPhaseSet[int] {
			if a.adds() {
				return s.Add(a.id / 3)
			}
			return s.Remove(a.x)
		}, func(s *crdt.TwoPhaseSet[int]) reading { return elements(sorted(s.All())) }),
		of("twophasegraph", crdt.TwoPhaseGraphCodec(ints), func(g *crdt.TwoPhaseGraph[int], _ *crdt.Minter, a action) *crdt.TwoPhaseGraph[int] {
			switch a.how % 6 {
			case 0:
				return quiet(g.RemoveVertex(a.x))
			case 1, 2:
				return quiet(g.AddEdge(a.x, a.y))
			}

			return quiet(g.AddVertex(a.x))
		}, func(g *crdt.TwoPhaseGraph[int]) reading { return elements(sorted(g.Vertices()) + texts(g.Edges())) }),
		of("order", crdt.PartialOrderCodec(ints), func(o *crdt.PartialOrder[int], _ *crdt.Minter, a action) *crdt.PartialOrder[int] {
			if a.adds() {
				return quiet(o.Add(a.id, crdt.Start[int](), crdt.End[int]()))
			}
			return quiet(o.Remove(a.x))
		}, func(o *crdt.PartialOrder[int]) reading { return elements(sorted(o.All())) }),
		of("max", crdt.MaxRegisterCodec(ints), func(r *crdt.MaxRegister[int], _ *crdt.Minter, a action) *crdt.MaxRegister[int] {
			return r.Set(a.id + a.x)
		}, func(r *crdt.MaxRegister[int]) reading { return shown(winner(r.Get())) }),
		of("min", crdt.MinRegisterCodec(ints), func(r *crdt.MinRegister[int], _ *crdt.Minter, a action) *crdt.MinRegister[int] {
			return r.Set(a.x - a.id)
		}, func(r *crdt.MinRegister[int]) reading { return shown(winner(r.Get())) }),
		of("gflag", crdt.CodecOf(crdt.DecodeGFlag), func(f *crdt.GFlag, _ *crdt.Minter, _ action) *crdt.GFlag { return f.Enable() },
			func(f *crdt.GFlag) reading { return shown(f.On()) }),
		of("ivar", crdt.IVarCodec(ints), func(x *crdt.IVar[int], _ *crdt.Minter, a action) *crdt.IVar[int] { return quiet(x.Set(a.x % 2)) },
			func(x *crdt.IVar[int]) reading { return elements(x.String()) }),
	}
}

func quiet2[L any](l L, _ bool) L { return l }

// over is a place whose one variable has a given state. It keeps the operation that is made there.
type over struct {
	wire.Engine
	kind  wire.Kind
	state wire.Object
	op    []byte
}

func (o *over) Hosted(string) (wire.Kind, bool) { return o.kind, true }

func (o *over) Read(_ context.Context, _ wire.ID, use func(wire.Object)) error {
	use(o.state)
	return nil
}

func (o *over) Mutate(_ context.Context, _ wire.ID, op []byte) error {
	o.op = op
	return nil
}

// operation returns what an action does to a state, nil for nothing.
func (s *subject) operation(state wire.Object, a action) []byte {
	o := &over{kind: s.kind, state: state}
	s.do(wire.NewPlace(o), a)
	return o.op
}

func (s *subject) read(state wire.Object) reading {
	return s.look(wire.NewPlace(&over{kind: s.kind, state: state}))
}

func (s *subject) lattice() wire.NamingLattice { return s.kind.Variable().Lattice.(wire.NamingLattice) }
