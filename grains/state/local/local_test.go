package local_test

import (
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/state/local"
	"github.com/martinelli-go/martinelli/grains/statetest"
)

func open(t *testing.T, dir string) *local.Store {
	s, err := local.Open(dir)
	require.NoError(t, err)
	return s
}

func TestProvider(t *testing.T) {
	t.Parallel()
	statetest.Run(t, func(t *testing.T) state.Provider {
		s := open(t, t.TempDir())
		t.Cleanup(func() { require.NoError(t, s.Close()) })
		return s
	})
}

// What was saved is there after a restart, under the version that it had.
func TestRestart(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	f := []state.Field{{Number: 1, Name: "n"}}
	by := func(i int, token uint64) state.Owner {
		return state.Owner{Grain: statetest.ID(fmt.Sprint(i)), Slot: i % 3, Token: token, Silos: 1}
	}
	s := open(t, dir)
	_, err := local.Open(dir)
	require.ErrorContains(t, err, dir, "it is open")

	versions := make([]string, 100)
	var all sync.WaitGroup
	for i := range versions {
		all.Go(func() {
			var err error
			versions[i], err = s.Save(t.Context(), by(i, 1), f[0], state.Record{Value: fmt.Append(nil, i)})
			require.NoError(t, err)
		})
	}

	all.Wait()
	require.NoError(t, s.Close())
	s = open(t, dir)
	for i, version := range versions {
		found, err := s.Load(t.Context(), by(i, 2), f)
		require.NoError(t, err)
		require.Equal(t, state.Record{Version: version, Value: fmt.Append(nil, i)}, found[0])
	}

	require.NoError(t, s.Close())
}

func TestSeveralSilos(t *testing.T) {
	t.Parallel()

	s := open(t, t.TempDir())
	defer s.Close()

	by := state.Owner{Grain: statetest.ID("a"), Token: 1, Silos: 2}
	_, err := s.Load(t.Context(), by, nil)
	require.ErrorIs(t, err, local.ErrNotAlone)

	_, err = s.Save(t.Context(), by, state.Field{Number: 1}, state.Record{Value: []byte{}})
	require.ErrorIs(t, err, local.ErrNotAlone)
}
