package behavior

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
)

func TestUnusualKeysReachTheirGrainAndItsState(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		for _, key := range []int64{0, -1, math.MinInt64, math.MaxInt64} {
			received, err := GetWorker(f.cluster, key).OwnKey(t.Context())
			require.NoError(t, err)
			require.Equal(t, key, received)
		}

		for index, key := range []string{"", " ", "a/b", "\x00\xfe", strings.Repeat("long", 2500)} {
			save := f.step(func(ctx context.Context, self *actor) (int, error) {
				assert.Equal(t, key, self.Key())
				grains.Deactivate(self)
				self.saved.Value = index + 1

				return 0, self.saved.Save(ctx)
			})

			f.mustRun(f.actor(key), save)
			require.Equal(t, index+1, f.mustRun(f.actor(key), f.readSaved()))
		}
	})
}

func TestEachPartOfAJoinedErrorMatchesAtTheCaller(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		joined := errors.Join(ErrDeclined, ErrClosed, fmt.Errorf("cannot pay: %w", &ShortfallError{Cents: 40}))
		fail := f.step(func(context.Context, *actor) (int, error) { return 1, joined })

		f.onEachRoute(func(via route, target Actor) {
			result, err := target.Run(t.Context(), fail)
			require.Zero(t, result, via)
			require.EqualError(t, err, joined.Error(), via)
			require.ErrorIs(t, err, ErrDeclined, via)
			require.ErrorIs(t, err, ErrClosed, via)

			var shortfall *ShortfallError
			require.ErrorAs(t, err, &shortfall, via)
			require.Equal(t, 40, shortfall.Cents, via)
		})
	})
}

func TestArgumentsAndResultsAreCopiedWithTheirReferences(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		readWeight := f.step(func(_ context.Context, self *actor) (int, error) { return self.parcel.Weights[0], nil })

		f.onEachRoute(func(via route, target Actor) {
			sent := Parcel{Recipients: []Actor{target, nil}, Weights: []int{1}}

			returned, err := target.Keep(t.Context(), sent)
			require.NoError(t, err, via)
			require.Nil(t, returned.Sender, via)
			require.True(t, returned.Recipients[0] == target, via)
			require.Nil(t, returned.Recipients[1], via)

			sent.Weights[0] = 2
			returned.Weights[0] = 3
			require.Equal(t, 1, f.mustRun(target, readWeight), via)
		})
	})
}

func TestAGrainThatPassesItselfSendsAReference(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		for _, recipient := range []string{f.keyOn(0), f.keyOn(1)} {
			passItself := f.step(func(ctx context.Context, self *actor) (int, error) {
				returned, err := GetActor(self, recipient).Keep(ctx, Parcel{Sender: self})
				if err != nil {
					return 0, err
				}

				assert.Equal(t, self.GrainID(), returned.Sender.GrainID())

				// The struct itself would run the method at once, but a reference needs the turn.
				return returned.Sender.Run(ctx, f.identify())
			})

			_, err := f.actor(f.keyOn(0)).Run(t.Context(), passItself)
			require.ErrorIs(t, err, grains.ErrCycle)
		}
	})
}
