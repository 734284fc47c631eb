package host

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/statetest"
)

// distant returns a provider whose requests take a second to reach the leader.
func (f *follower) distant(t *testing.T) *States {
	s := f.states(t, 2)
	s.Blocks.Leader.Local = func(ctx context.Context, r *link.LeaderRequest) *link.LeaderReply {
		time.Sleep(time.Second)
		return f.do(ctx, r)
	}

	return s
}

func TestSavesShareEntriesAndFailAlone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFollower()
		s := f.distant(t)
		fields := []state.Field{{Number: 1}}
		const grains, slots = 40, 4
		owner := func(i int, token uint64) state.Owner {
			return state.Owner{Grain: statetest.ID(fmt.Sprint(i)), Slot: i % slots, Token: token}
		}
		for i := range slots {
			_, err := s.Load(t.Context(), owner(i, 1), fields)
			require.NoError(t, err)
		}

		var versions [grains]string
		saveAll := func(value string) (errs [grains]error) {
			var all sync.WaitGroup
			for i := range grains {
				all.Go(func() {
					versions[i], errs[i] = s.Save(t.Context(), owner(i, 1), fields[0], state.Record{Version: versions[i], Value: []byte(value)})
				})
			}

			all.Wait()
			return errs
		}

		before := len(f.log)
		require.Zero(t, saveAll("first"))
		require.LessOrEqual(t, len(f.log)-before, 2)

		successor := f.states(t, 2)
		_, err := successor.Load(t.Context(), owner(0, 2), fields)
		require.NoError(t, err)

		for i, err := range saveAll("second") {
			value := "second"
			var wantErr error
			if i%slots == 0 {
				value = "first"
				wantErr = state.ErrFenced
			}

			require.ErrorIs(t, err, wantErr)
			found, err := successor.Load(t.Context(), owner(i, 2), fields)
			require.NoError(t, err)
			require.Equal(t, value, string(found[0].Value))
		}
	})
}

// A save continues when its caller has given up. It must not land after the next load.
func TestAnAbandonedSaveDoesNotLandLate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFollower()
		s := f.distant(t)
		by := state.Owner{Grain: statetest.ID("a"), Token: 1}
		fields := []state.Field{{Number: 1}}
		_, err := s.Load(t.Context(), by, fields)
		require.NoError(t, err)

		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()

		_, err = s.Save(ctx, by, fields[0], state.Record{Value: []byte("late")})
		require.ErrorIs(t, err, context.DeadlineExceeded)
		loaded, err := s.Load(t.Context(), by, fields)
		require.NoError(t, err)
		time.Sleep(time.Minute)
		version, value, _ := f.leader.Get(keyOf(by, fields[0]))
		require.Equal(t, recordVersionText(version, value), loaded[0].Version)
	})
}
