package shop

import (
	"context"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
)

// This file has one feature for each CRDT type that is used through variable.Of. Each call of lattice names the family, the
// expected result, a function that reads the state, and the changes of a round.

// Card is a struct of lattices.
//
//crdt:lattice
type Card struct {
	Last   *crdt.Register[int64]
	Visits *crdt.Set[int64]
}

// A family of each type of package crdt that has no handle of its own.
var (
	Cards    = variable.By[string](variable.Of[*Card]("cards"))
	Launched = variable.By[string](variable.Of[*crdt.GFlag]("launched"))
	Laps     = variable.By[string](variable.Of[*crdt.LexCounter]("laps"))
	Trip     = variable.By[string](variable.Of[*crdt.ResetCounter]("trip"))
	Highest  = variable.By[string](variable.Of[*crdt.MaxRegister[int64]]("highest"))
	Lowest   = variable.By[string](variable.Of[*crdt.MinRegister[int64]]("lowest"))
	Winner   = variable.By[string](variable.Of[*crdt.IVar[int64]]("winner"))
	Coupons  = variable.By[string](variable.Of[*crdt.TwoPhaseSet[int64]]("coupons"))
	Hits     = variable.By[string](variable.Of[*crdt.GMap[string, *crdt.GSet[int64]]]("hits"))
	Couples  = variable.By[string](variable.Of[*crdt.Pair[*crdt.Set[int64], *crdt.GSet[int64]]]("couples"))
	Epochs   = variable.By[string](variable.Of[*crdt.LexPair[*crdt.MaxRegister[int64], *crdt.GSet[int64]]]("epochs"))
	Roads    = variable.By[string](variable.Of[*crdt.Graph[int64]]("roads"))
	Rails    = variable.By[string](variable.Of[*crdt.TwoPhaseGraph[int64]]("rails"))
	Agenda   = variable.By[string](variable.Of[*crdt.PartialOrder[int64]]("agenda"))
)

type (
	minter  = crdt.Minter
	gset    = crdt.GSet[int64]
	highest = crdt.MaxRegister[int64]
	lowest  = crdt.MinRegister[int64]
	winner  = crdt.IVar[int64]
	coupons = crdt.TwoPhaseSet[int64]
	hits    = crdt.GMap[string, *gset]
	couple  = crdt.Pair[*crdt.Set[int64], *gset]
	epoch   = crdt.LexPair[*highest, *gset]
	roads   = crdt.Graph[int64]
	rails   = crdt.TwoPhaseGraph[int64]
	agenda  = crdt.PartialOrder[int64]
)

// lattice returns the feature of a family. Each change must be idempotent, because a Write may be repeated.
func lattice[L crdt.Lattice[L]](name string, f variable.Family[string, *variable.Handle[L]], want func([]int64) []int64,
	show func(L) []int64, changes ...func(l L, as *minter, u probe.Use) (L, error),
) probe.Feature {
	return probe.Feature{
		Name: name, Want: want, Single: true,
		Write: func(ctx context.Context, u probe.Use) error {
			for _, change := range changes {
				if err := f.At(u, u.Key).Mutate(ctx, func(l L, as *minter) (L, error) { return change(l, as, u) }); err != nil {
					return err
				}
			}

			return nil
		},
		Read: func(ctx context.Context, u probe.Use) (shown []int64, err error) {
			err = f.At(u, u.Key).Read(ctx, func(l L) { shown = show(l) })
			return shown, err
		},
	}
}

func ifSet(n int64, set bool) []int64 {
	if !set {
		return nil
	}
	return []int64{n}
}

func adding(n int64) func(*gset) *gset { return func(s *gset) *gset { return s.Add(n) } }

func lattices() []probe.Feature {
	return surely(
		lattice("struct of lattices", Cards, probe.Both(probe.Each, probe.Last),
			func(c *Card) []int64 { return append(slices.Sorted(c.Visits.All()), ifSet(c.Last.Get())...) },
			func(c *Card, as *minter, u probe.Use) (*Card, error) {
				return &Card{Last: c.Last.Set(crdt.DraftTime, as.Actor, u.Round()), Visits: c.Visits.Add(as, u.Round())}, nil
			}),
		lattice("GFlag", Launched, probe.Yes,
			func(f *crdt.GFlag) []int64 { return ifSet(1, f.On()) },
			func(f *crdt.GFlag, _ *minter, _ probe.Use) (*crdt.GFlag, error) { return f.Enable(), nil }),
		lattice("LexCounter", Laps, probe.Sum,
			func(c *crdt.LexCounter) []int64 { return []int64{c.Value()} },
			func(c *crdt.LexCounter, as *minter, u probe.Use) (*crdt.LexCounter, error) {
				return c.Add(as.Actor, probe.Total(u.Rounds)-c.Value()), nil
			}),
		lattice("ResetCounter", Trip, probe.Last,
			func(c *crdt.ResetCounter) []int64 { return []int64{c.Value()} },
			func(c *crdt.ResetCounter, _ *minter, _ probe.Use) (*crdt.ResetCounter, error) { return c.Reset(), nil },
			func(c *crdt.ResetCounter, as *minter, u probe.Use) (*crdt.ResetCounter, error) {
				return c.Add(as.Actor, u.Round()), nil
			}),
		lattice("MaxRegister", Highest, probe.Last,
			func(r *highest) []int64 { return ifSet(r.Get()) },
			func(r *highest, _ *minter, u probe.Use) (*highest, error) { return r.Set(u.Round()), nil }),
		lattice("MinRegister", Lowest, probe.First,
			func(r *lowest) []int64 { return ifSet(r.Get()) },
			func(r *lowest, _ *minter, u probe.Use) (*lowest, error) { return r.Set(u.Round()), nil }),
		lattice("IVar", Winner, probe.First,
			func(v *winner) []int64 {
				n, set, err := v.Get()
				return ifSet(n, set && err == nil)
			},
			func(v *winner, _ *minter, u probe.Use) (*winner, error) { return v.Set(u.Rounds[0]) }),
		lattice("TwoPhaseSet", Coupons, marked,
			func(s *coupons) []int64 { return slices.Sorted(s.All()) },
			func(s *coupons, _ *minter, u probe.Use) (*coupons, error) { return s.Add(u.Round(), -u.Round()), nil },
			func(s *coupons, _ *minter, u probe.Use) (*coupons, error) { return s.Remove(-u.Before()), nil }),
		lattice("GMap", Hits, probe.Each,
			func(m *hits) (all []int64) {
				for _, s := range m.All() {
					all = append(all, slices.Sorted(s.All())...)
				}
				return all
			},
			func(m *hits, _ *minter, u probe.Use) (*hits, error) { return m.Update("home", adding(u.Round())), nil }),
		lattice("Pair", Couples, probe.Both(probe.Each, probe.Each),
			func(p *couple) []int64 {
				return append(slices.Sorted(p.First().All()), slices.Sorted(p.Second().All())...)
			},
			func(p *couple, as *minter, u probe.Use) (*couple, error) {
				return p.ChangeFirst(func(s *crdt.Set[int64]) *crdt.Set[int64] { return s.Add(as, u.Round()) }), nil
			},
			func(p *couple, _ *minter, u probe.Use) (*couple, error) {
				return p.ChangeSecond(adding(u.Round())), nil
			}),
		lattice("LexPair", Epochs, probe.Both(probe.Last, probe.Last),
			func(p *epoch) []int64 { return append(ifSet(p.First().Get()), slices.Sorted(p.Second().All())...) },
			func(p *epoch, _ *minter, u probe.Use) (*epoch, error) {
				return p.ChangeFirst(func(r *highest) *highest { return r.Set(u.Round()) }), nil
			},
			func(p *epoch, _ *minter, u probe.Use) (*epoch, error) { return p.ChangeSecond(adding(u.Round())), nil }),
		lattice("Graph", Roads, probe.Each,
			func(g *roads) []int64 {
				return slices.DeleteFunc(slices.Sorted(g.Vertices()), func(n int64) bool { return !g.HasEdge(0, n) })
			},
			func(g *roads, as *minter, u probe.Use) (*roads, error) { return g.AddVertex(as, 0, u.Round()), nil },
			func(g *roads, as *minter, u probe.Use) (*roads, error) { return g.AddEdge(as, 0, u.Round()) }),
		lattice("TwoPhaseGraph", Rails, probe.Each,
			func(g *rails) []int64 { return slices.Sorted(g.Vertices()) },
			func(g *rails, _ *minter, u probe.Use) (*rails, error) { return g.AddVertex(u.Round()) }),
		lattice("PartialOrder", Agenda, probe.Each,
			func(o *agenda) []int64 { return slices.Collect(o.All()) },
			func(o *agenda, _ *minter, u probe.Use) (*agenda, error) {
				after := crdt.Start[int64]()
				switch {
				case slices.Contains(slices.Collect(o.All()), u.Round()):
					return nil, nil
				case u.Before() > 0:
					after = crdt.At(u.Before())
				}

				return o.Add(u.Round(), after, crdt.End[int64]())
			}))
}
