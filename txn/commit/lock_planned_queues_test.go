package commit

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// walker is a planned attempt on its way: it asks each silo for places, and then calls its grains one by one.
type walker struct {
	by      Holder
	grains  []int
	asked   int   // silos
	after   int64 // not 0: one has refused
	called  int
	waiting bool
}

func lineGrain(g int) wire.ID { return wire.NewID("k", fmt.Sprint(g)) }

// walk runs attempts in a random schedule. All must end, and pass each grain in the order of their age.
func walk(seed uint64, blind bool) error {
	const silos, grains = 3, 5
	r := rand.New(rand.NewPCG(seed, 0))
	lines := make([]Lines, silos)
	for i := range lines {
		lines[i].allowOvertaking = mutations.Switch(blind)
	}

	var all []*walker
	wake := func(places []Place) {
		for _, w := range all {
			w.waiting = w.waiting && !slices.ContainsFunc(places, func(p Place) bool { return p.Attempt == w.by.Attempt })
		}
	}

	last := map[int]Timestamp{}
	for now, begun := int64(100), uint64(0); begun < 40 || len(all) > 0; now++ {
		if begun < 40 && (len(all) == 0 || r.IntN(5) == 0) {
			begun++
			w := &walker{by: aged(begun), grains: r.Perm(grains)[:1+r.IntN(3)]}
			w.by.Timestamp.Time = now - r.Int64N(30) // clocks differ
			all = append(all, w)
		}

		if !slices.ContainsFunc(all, func(w *walker) bool { return !w.waiting }) {
			return fmt.Errorf("all %d wait", len(all))
		}

		i := r.IntN(len(all))
		switch w := all[i]; {
		case w.waiting:
		case w.asked < silos:
			var steps []Step
			for _, g := range w.grains {
				if g%silos == w.asked {
					steps = append(steps, Step{lineGrain(g), 1})
				}
			}

			_, after, out := lines[w.asked].Enter(w.by, steps)
			wake(out)
			w.asked = w.asked + 1
			w.after = max(w.after, after)
		case w.after != 0:
			w.by.Timestamp.Time = max(now, w.after+1)
			w.asked = 0
			w.after = 0
		case w.called == len(w.grains) || r.IntN(30) == 0:
			for s := range lines {
				wake(lines[s].Leave(w.by.Attempt))
			}
			all = slices.Delete(all, i, i+1)
		default:
			g := w.grains[w.called]
			at := Place{w.by.Attempt, lineGrain(g)}
			w.waiting = !lines[g%silos].Go(at)
			if w.waiting {
				break
			}
			if !last[g].Older(w.by.Timestamp) {
				return fmt.Errorf("%v follows a younger one at grain %d", w.by.Attempt, g)
			}

			_, out := lines[g%silos].Returned(at)
			wake(out)
			last[g], w.called = w.by.Timestamp, w.called+1
		}
	}

	for s := range lines {
		if len(lines[s].queues)+lines[s].Len() > 0 {
			return fmt.Errorf("silo %d keeps places", s)
		}
	}

	return nil
}

func TestPlannedAttemptsPassAllGrainsInOneOrder(t *testing.T) {
	t.Parallel()

	mutations.Need(t)
	caught := false
	for seed := range uint64(300) {
		require.NoError(t, walk(seed, false), "seed %d", seed)
		caught = caught || walk(seed, true) != nil
	}

	require.True(t, caught, "nothing notices that a late attempt gets its places")
}

func TestAPlaceIsKeptForAllPlannedCallsAndTwoTicks(t *testing.T) {
	t.Parallel()

	var l Lines
	var places []Place
	for seq := range uint64(3) {
		l.Enter(aged(seq+1), []Step{{lineGrain(0), 2}})
		places = append(places, Place{aged(seq + 1).Attempt, lineGrain(0)})
		require.Equal(t, seq == 0, l.Go(places[seq]))
	}

	require.True(t, l.Go(Place{aged(9).Attempt, lineGrain(0)}), "it has no place")
	last, _ := l.Returned(places[0])
	require.False(t, last)
	require.Empty(t, l.Tick())

	last, out := l.Returned(places[0])
	require.True(t, last)
	require.Equal(t, places[1:2], out)
	require.Empty(t, l.Tick())
	require.Equal(t, places[2:], l.Tick())
}
