package host

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func init() {
	onBadStep = func(from, to phase) { panic(fmt.Sprintf("an activation steps from phase %d to %d", from, to)) }
}

// An activation only goes forward, and wherever it is, it can still end.
func TestPhasesGoForward(t *testing.T) {
	t.Parallel()
	for from := serving; from <= terminated; from++ {
		for to := serving; to <= terminated; to++ {
			p := from
			if to <= from {
				require.Panics(t, func() { p.advanceTo(to) }, "%d to %d", from, to)
				require.Equal(t, from, p)
			}
		}

		p := from
		for p != terminated {
			require.NotEmpty(t, nextPhases[p])
			p.advanceTo(nextPhases[p][0])
		}
	}
}

// Nobody deactivates a grain while a turn is left, and none goes without somebody who sees to it.
func TestPhasesAreNotSkipped(t *testing.T) {
	t.Parallel()
	for _, step := range [][2]phase{
		{serving, empty}, {serving, stopping}, {refusing, deactivating}, {refusing, terminated}, {stopping, terminated}, {empty, terminated},
	} {
		require.Panics(t, func() { step[0].advanceTo(step[1]) }, "%d to %d", step[0], step[1])
	}
}
