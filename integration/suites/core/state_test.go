package core

import (
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/codegen/grainc/testdata/ok/saved"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/state"
)

// Each silo in turn dies while grains save, and comes back. The last save that was acknowledged is there, or one that
// was begun after it.
func TestSavedStateOutlivesASilo(t *testing.T) {
	t.Parallel()

	c := graintest.Start(t, 3, saved.Grains())
	ctx := within(t, 100*time.Second)
	const people = 24
	var saves atomic.Int64
	stop := make(chan struct{})
	var savers sync.WaitGroup
	for i := range people {
		savers.Go(func() {
			p := saved.GetProfile(c, fmt.Sprint("person-", i))
			acknowledged := 0
			for n := 1; ; n++ {
				select {
				case <-stop:
					return
				default:
				}

				before, err := p.Move(ctx, saved.Address{Street: fmt.Sprint(n)})
				if err != nil { // with a silo that is not there any more
					continue
				}

				var was int
				if before.Street != "" {
					_, err := fmt.Sscan(before.Street, &was)
					require.NoError(t, err)
				}

				if was < acknowledged {
					t.Errorf("%v: %d was acknowledged, and then there was %d", p, acknowledged, was)
					return
				}

				acknowledged = n
				saves.Add(1)
			}
		})
	}

	more := func() {
		enough := saves.Load() + 10*people
		require.Eventually(t, func() bool { return saves.Load() > enough }, 30*time.Second, time.Millisecond)
	}

	finish := sync.OnceFunc(func() {
		close(stop)
		savers.Wait()
	})
	defer finish()

	for i := range 3 {
		more()
		c.Kill(i)
		more()
		c.Restart(i)
	}

	more()
	finish()
}

// Setting or removing Config.States never makes a stored grain look new.
func TestStatesStayWhereTheyBegan(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		move := func(disk *silo.Memory, states state.Provider) (string, error) {
			s, err := silo.Start(t.Context(), silo.Config{
				Grains:  saved.Grains(),
				Memory:  disk,
				States:  states,
				Network: silo.NewNetwork(),
				Logger:  slog.New(slog.DiscardHandler),
			})
			require.NoError(t, err)

			before, err := saved.GetProfile(s, "ada").Move(t.Context(), saved.Address{City: "Ghent"})
			require.NoError(t, s.Stop(t.Context()))
			return before.City, err
		}

		disk := silo.NewMemory()
		_, err := move(disk, nil)
		require.NoError(t, err)
		city, err := move(disk, &state.Memory{})
		require.NoError(t, err)
		require.Equal(t, "Ghent", city)

		disk = silo.NewMemory()
		_, err = move(disk, &state.Memory{})
		require.NoError(t, err)
		_, err = move(disk, nil)
		require.ErrorContains(t, err, "set Config.States as it was")
	})
}
