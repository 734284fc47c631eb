package child

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTailKeepsTheEnd(t *testing.T) {
	t.Parallel()

	var l tail
	for range 3 * tailSize / 10 {
		_, err := l.Write([]byte("0123456789"))
		require.NoError(t, err)
	}

	_, err := l.Write([]byte("end"))
	require.NoError(t, err)
	require.Len(t, l.String(), tailSize)
	require.Contains(t, l.String(), "9end")
}

func TestTheLastLineOfAChildThatHasEndedIsHeard(t *testing.T) {
	t.Parallel()
	for range 20 {
		p, err := SpawnProgram(t.Context(), "sh", "-c", "echo ready; echo last")
		require.NoError(t, err)
		<-p.Exited()
		line, err := p.Hear(t.Context(), StartWithin)
		require.NoError(t, err)
		require.Equal(t, "last", line)

		_, err = p.Ask(t.Context(), "more", StartWithin)
		require.ErrorContains(t, err, "ended")
	}
}

func TestNoSiloIsLeftWhenOneFailsToStart(t *testing.T) {
	t.Parallel()

	scripts := []string{"echo ready; exec cat", "echo no disk >&2"}
	started := make(Silos, len(scripts))
	_, _, err := SpawnSilos(len(scripts), func(i int, _, _ string) (_ *Process, err error) {
		started[i], err = SpawnProgram(t.Context(), "sh", "-c", scripts[i])
		return started[i], err
	})
	require.ErrorContains(t, err, "\nno disk")
	require.ErrorContains(t, started[0].Stop(), "killed")
}
