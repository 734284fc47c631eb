package behavior

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

// onEachSide runs a test with an incoming interceptor, and again with the same one as an outgoing interceptor.
func onEachSide(t *testing.T, interceptor grains.Interceptor, test func(t *testing.T, f *fixture)) {
	t.Parallel()

	interceptors := []grains.Interceptor{interceptor}

	t.Run("incoming", func(t *testing.T) { onClusterWith(t, graintest.Config{Silos: 2, Incoming: interceptors}, test) })
	t.Run("outgoing", func(t *testing.T) { onClusterWith(t, graintest.Config{Silos: 2, Outgoing: interceptors}, test) })
}

func TestAnInterceptorThatRetriesReturnsTheLastResult(t *testing.T) {
	retry := func(ctx context.Context, _ grains.CallInfo, next func(context.Context) error) error {
		for {
			err := next(ctx)
			if !errors.Is(err, ErrDeclined) {
				return err
			}
		}
	}

	onEachSide(t, retry, func(t *testing.T, f *fixture) {
		succeedAtThirdAttempt := f.step(func(_ context.Context, self *actor) (int, error) {
			self.saved.Value++
			if self.saved.Value < 3 {
				return self.saved.Value, ErrDeclined
			}

			return self.saved.Value, nil
		})

		f.onEachRoute(func(via route, target Actor) {
			require.Equal(t, 3, f.mustRun(target, succeedAtThirdAttempt), via)
		})
	})
}

func TestAnInterceptorThatHidesAFailureReturnsTheZeroResult(t *testing.T) {
	mode := grains.NewValue[string]("behavior.mode")
	hide := func(ctx context.Context, _ grains.CallInfo, next func(context.Context) error) error {
		switch mode.Of(ctx) {
		case "skip the call":
			return nil
		case "drop the error":
			_ = next(ctx)
			return nil
		}

		return next(ctx)
	}

	onEachSide(t, hide, func(t *testing.T, f *fixture) {
		fail := f.step(func(context.Context, *actor) (int, error) { return 7, ErrDeclined })

		f.onEachRoute(func(via route, target Actor) {
			for _, name := range []string{"skip the call", "drop the error"} {
				result, err := target.Run(mode.With(t.Context(), name), fail)
				require.NoError(t, err, "%s, %s", name, via)
				require.Zero(t, result, "%s, %s", name, via)
			}
		})
	})
}
