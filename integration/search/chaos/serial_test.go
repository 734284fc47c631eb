package main

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/integration/internal/register"
	"github.com/martinelli-go/martinelli/integration/search/chaos/internal/lists"
)

// answeredWalk is a transaction of the load that was answered.
func answeredWalk(id int64, from, to int64, did ...lists.Step) *operation {
	o := reg(id, walk, from, to, 0)
	o.Client = int(id)
	o.Did = did

	for _, s := range did {
		s.Read = nil
		o.Steps = append(o.Steps, s)
	}

	return o
}

func TestTransactionsAreChecked(t *testing.T) {
	t.Parallel()

	read := func(list ...int64) lists.Step { return lists.Step{Key: "l", Read: list} }
	add := func(element int64) lists.Step { return lists.Step{Key: "l", Append: element} }
	first := answeredWalk(1, 0, 1, read(), add(7))
	require.Empty(t, serial([]*operation{first, answeredWalk(2, 2, 3, read(7), add(8)), answeredWalk(3, 4, 5, read(7, 8))}))

	bad := serial([]*operation{first, answeredWalk(2, 2, 3, read(7), add(8)), answeredWalk(3, 4, 5, read(8))})
	require.NotEmpty(t, bad)
	require.Equal(t, checkSerial, bad[0].Check)

	// What became of one that was not answered is believed, and what it may have read is not.
	lost := answeredWalk(2, 2, 3, read(6), add(8))
	lost.Outcome = unknown
	require.Empty(t, serial([]*operation{first, lost, answeredWalk(3, 4, 5, read(7)), answeredWalk(4, 6, 7, read(7, 8))}), "it may commit later")

	lost.Settled = committed
	lost.SettledAt = 5
	require.Empty(t, serial([]*operation{first, lost, answeredWalk(3, 4, 5, read(7)), answeredWalk(4, 6, 7, read(7, 8))}), "it had by then")
	require.NotEmpty(t, serial([]*operation{first, lost, answeredWalk(3, 6, 7, read(7)), answeredWalk(4, 8, 9, read(7, 8))}))

	lost.Settled = aborted
	require.NotEmpty(t, serial([]*operation{first, lost, answeredWalk(4, 6, 7, read(7, 8))}))
}

func TestTransactionsThatDeclineAreChecked(t *testing.T) {
	t.Parallel()

	read := func(list ...int64) lists.Step { return lists.Step{Key: "l", Read: list} }
	first := answeredWalk(1, 0, 1, lists.Step{Key: "l", Append: 7})

	declining := func(saw ...int64) *operation {
		o := answeredWalk(2, 2, 3, read(saw...), lists.Step{Key: "l", Append: 8}, lists.Step{Key: "l", Read: append(saw, 8), Decline: true})
		o.Outcome = declined
		return o
	}
	require.Empty(t, serial([]*operation{first, declining(7), answeredWalk(3, 4, 5, read(7))}))
	require.NotEmpty(t, serial([]*operation{first, declining(7), answeredWalk(3, 4, 5, read(7, 8))}), "its append has taken effect")
	require.NotEmpty(t, serial([]*operation{first, declining(), answeredWalk(3, 4, 5, read(7))}), "it has failed by an old list")

	lost := declining(7)
	lost.Outcome = unknown
	require.NotEmpty(t, serial([]*operation{first, lost, answeredWalk(3, 4, 5, read(7, 8))}), "it never commits, whatever its client has heard")

	lost.Deadline = 9
	lost.Settled = committed
	require.Len(t, answered([]*operation{lost}, nil), 1)
}

func TestSetsFollowTheOrderOfCommits(t *testing.T) {
	t.Parallel()

	change := func(id, amount int64) *operation {
		o := answeredWalk(id, 0, 9, lists.Step{Key: "m"}, lists.Step{Key: "m", Append: 10 * id})
		o.Kind = mark
		o.Key = "m"
		o.Item = 3
		o.Amount = amount

		return o
	}

	ops := []*operation{change(1, 1), change(2, -1), change(3, 1)}
	final := func(order ...int64) []*operation {
		return append(ops[:3:3], answeredWalk(9, 10, 11, lists.Step{Key: "m", Read: order}))
	}
	there := &finalState{marked: map[string][]int64{"m": {3}}}
	gone := &finalState{marked: map[string][]int64{"m": nil}}
	require.Empty(t, there.checkMarks(final(10, 20, 30)))
	require.Empty(t, gone.checkMarks(final(10, 30, 20)))
	require.Empty(t, gone.checkMarks(final()))
	require.Len(t, gone.checkMarks(final(10, 20, 30)), 1, "an add has no effect")
	require.Len(t, there.checkMarks(final(10, 30, 20)), 1, "a removal has no effect")
	require.Len(t, there.checkMarks(final()), 1, "from nowhere")
}

func TestTransactionsAreDrawn(t *testing.T) {
	t.Parallel()

	w := &walks{}
	r := rand.New(rand.NewPCG(1, 2))
	var behind, again, elsewhere int // reads after an own append, repeated reads, lists behind the first
	for id := range register.Op(1000) {
		o := w.draw(r)
		o.ID = id + 1
		o.elements()
		require.True(t, 1 <= len(o.Steps) && len(o.Steps) <= mostSteps)

		seen, appended := map[lists.Key]bool{}, map[lists.Key]bool{}
		for _, s := range o.Steps {
			if s.Append != 0 {
				appended[s.Key] = true
				continue
			}

			if appended[s.Key] {
				behind++
			} else if seen[s.Key] {
				again++
			}

			seen[s.Key] = true
		}

		if len(seen) > 1 {
			elsewhere++
		}
	}

	for _, n := range []int{behind, again, elsewhere} {
		require.Greater(t, n, 100)
	}

	require.Greater(t, len(w.keys(0, allPlaces)), 2*walked, "full lists are left")
}
