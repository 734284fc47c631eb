package uneven

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file measures a load in the simulator, with the real code of package view and without grains. In each round the
// leader asks all silos for their calls by slot, and view.Planner proposes moves. view.Registry applies them, and each
// silo's view.Keeper hands its slots over.

const (
	// Rounds is how long a simulation lasts, and RoundCalls how many calls each round has.
	Rounds, RoundCalls = 30, 60_000

	roundTime = 10 * time.Second
	leader    = machine.NodeID(Silos + 1)
	kind      = "grain"
)

// The messages are these, and commands for the log.
type (
	question struct{ round int }
	answer   struct {
		round int
		load  view.Load
	}
)

// world has the real planner, registry and keepers. The log is one node, whose views all silos see at their next tick.
type world struct {
	registry *view.Registry
	counts   map[view.SiloID]*[view.Slots]uint64
	hot      int
	result   Result
}

// Simulate runs a load over a network that loses, doubles and reorders messages. The seed decides those, the names of silos and
// grains, and each call. The result is by the true weights of the grains, which the planner never sees.
func Simulate(l Load, seed uint64) Result {
	s := sim.New(seed, sim.Config[any]{Loss: 0.005, Duplicate: 0.05})
	w := &world{registry: view.NewRegistry(), counts: map[view.SiloID]*[view.Slots]uint64{}}
	s.AddNode(leader, w.bootLeader)

	var bootstrapCommands []view.Command
	for i := range machine.NodeID(Silos) {
		run := view.Run{ID: view.SiloID(fmt.Sprint(seed, "/", i)), Incarnation: 1}
		m := view.Member{Run: run, Kinds: []string{kind}, Versions: []view.Pair{view.BalanceVersion()}}
		bootstrapCommands = append(bootstrapCommands, view.Join{Member: m}, view.Ready{Run: run})
		s.AddNode(i+1, func(env *sim.Env[any]) sim.Handler[any] { return w.bootSilo(env, m) })
	}

	w.apply(bootstrapCommands...)

	slotOf := func(grain int) int {
		return view.Slot(wire.NewID(kind, strconv.FormatUint(seed<<32+uint64(grain), 10)))
	}
	weights, slots := l.weights(), make([]float64, view.Slots)
	for grain, weight := range weights {
		slots[slotOf(grain)] += weight
	}

	least := bound(weights)
	bySlot := sumsOf(slots)
	w.hot, w.result = slotOf(0), Result{Before: busiest(w.registry.Table(), kind, slots) / least}
	s.RunFor(roundTime / 2)

	for range Rounds {
		var calls [view.Slots]uint64
		for range RoundCalls {
			calls[bySlot.draw(s.Rand())]++
		}

		for row := range w.registry.Table().Rows {
			w.counts[row.Holder.ID][row.Slot] += calls[row.Slot]
		}

		s.RunFor(roundTime)
	}

	w.result.After = busiest(w.registry.Table(), kind, slots) / least
	return w.result
}

func (w *world) apply(commands ...view.Command) {
	old := w.registry.Table()
	if _, err := w.registry.Apply(view.EncodeCommands(commands...)); err != nil {
		panic(err)
	}
	w.result.note(old, w.registry.Table(), w.hot)
}

func (w *world) bootLeader(env *sim.Env[any]) sim.Handler[any] {
	var planner view.Planner
	round := 0
	loads := map[machine.NodeID]view.Load{}
	env.Every(roundTime, func() {
		round++
		clear(loads)
		t := w.registry.Table()

		for i := range machine.NodeID(Silos) {
			env.Send(i+1, question{round})
		}

		env.After(time.Second, func() {
			if len(loads) < Silos {
				planner = view.Planner{}
			} else if steer := planner.Round(t, slices.Collect(maps.Values(loads))); len(steer.Moves) > 0 {
				env.Send(leader, steer)
			}
		})
	})

	return sim.HandlerFunc[any](func(from machine.NodeID, m any) {
		switch m := m.(type) {
		case answer:
			if m.round == round {
				loads[from] = m.load
			}
		case view.Command:
			w.apply(m)
		}
	})
}

func (w *world) bootSilo(env *sim.Env[any], m view.Member) sim.Handler[any] {
	keeper, err := view.NewKeeper(view.KeeperConfig{Member: m})
	if err != nil {
		panic(err)
	}

	env.Every(time.Second, func() {
		effects := keeper.Step(env.Now(), view.Applied{Table: w.registry.Table()}, nil)
		for _, e := range keeper.Step(env.Now(), view.Tick{}, effects) {
			switch e := e.(type) {
			case view.Seal:
				keeper.Step(env.Now(), view.Drained(e), nil)
			case view.Ask:
				env.Send(leader, e.Command)
			}
		}
	})

	counts := new([view.Slots]uint64)
	answered := 0
	w.counts[m.ID] = counts

	return sim.HandlerFunc[any](func(_ machine.NodeID, q any) {
		a := answer{round: q.(question).round}
		if a.round <= answered { // a real request runs at most once
			return
		}

		row, _ := w.registry.Table().OfSlot(kind, 0)
		for slot, calls := range counts {
			if calls > 0 {
				a.load.Slots = append(a.load.Slots, view.SlotLoad{Pool: row.Pool, Slot: slot, Calls: calls})
			}
		}

		answered = a.round
		clear(counts[:])
		env.Send(leader, a)
	})
}
