package features

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func intercepting(i grains.Interceptor) graintest.Config {
	return graintest.Config{Incoming: []grains.Interceptor{i}, Outgoing: []grains.Interceptor{i}}
}

func TestInterceptorsReadArgumentsAndResults(t *testing.T) {
	seen := new(Notes)
	audit := func(ctx context.Context, c grains.CallInfo, next func(context.Context) error) error {
		args, argsErr := grains.Arguments[struct{ A, B int }](ctx)
		_, tooEarly := grains.Result[[]int](ctx)

		err := next(ctx)

		result, resultErr := grains.Result[[]int](ctx)
		seen.Add(c.Method, fmt.Sprint(args, argsErr, errors.Is(tooEarly, grains.ErrNoResult), result, errors.Is(resultErr, grains.ErrNoResult)))
		clear(result) // It is a copy.

		return err
	}

	run(t, intercepting(audit), func(t *testing.T, w *world) {
		for _, c := range w.callers() {
			require.Equal(t, []int{3, 1}, must(GetProbe(c, "a").Divide(w.ctx, 7, 2)))
			require.Equal(t, []string{"{7 2} <nil> true [3 1] false", "{7 2} <nil> true [3 1] false"}, seen.Take("Divide"))

			_, err := GetProbe(c, "a").Divide(w.ctx, 7, 0)
			require.ErrorIs(t, err, ErrDivision)
			require.Equal(t, []string{"{7 0} <nil> true [] true", "{7 0} <nil> true [] true"}, seen.Take("Divide"))
		}

		require.JSONEq(t, "[3, 1]", w.post(0, "features.Probe/a/Divide", "[7, 2]").Body.String())
		notes := seen.Take("Divide")
		require.NotEmpty(t, notes)
		for _, note := range notes {
			require.Equal(t, "{7 2} <nil> true [3 1] false", note)
		}
	})
}

func TestInterceptorsSeeTheirOwnCall(t *testing.T) {
	seen := new(Notes)
	audit := func(ctx context.Context, c grains.CallInfo, next func(context.Context) error) error {
		derived, cancel := context.WithCancel(ctx)
		defer cancel()
		err := next(derived)

		args, argsErr := grains.Arguments[any](ctx)
		result, resultErr := grains.Result[any](ctx)
		seen.Add(c.Method, fmt.Sprint(args, " ", result, " ", argsErr == nil, " ", resultErr == nil))

		return err
	}

	run(t, intercepting(audit), func(t *testing.T, w *world) {
		twice := func(note string) []string { return []string{note, note} }

		for _, c := range w.callers() {
			probe := GetProbe(c, "a")

			other := must(probe.SiloOfOther(w.ctx, "b"))
			require.Equal(t, twice("b "+other+" true true"), seen.Take("SiloOfOther"))
			require.Equal(t, twice(fmt.Sprintf("{} [%s %[1]s] true true", other)), seen.Take("Silo"))

			for _, err := range probe.Silos(w.ctx) {
				require.NoError(t, err)
			}
			require.Equal(t, twice("{} <nil> true false"), seen.Take("Silos"))

			require.NoError(t, probe.Later(w.ctx, "soon"))
			time.Sleep(5 * time.Second)
			require.Contains(t, seen.Take("Later"), "soon {} true true")
		}
	})
}

func TestAWrongTypeInAnInterceptorIsAnError(t *testing.T) {
	asksForText := func(ctx context.Context, _ grains.CallInfo, next func(context.Context) error) error {
		err := next(ctx)
		_, argsErr := grains.Arguments[string](ctx)
		_, resultErr := grains.Result[string](ctx)

		return errors.Join(err, argsErr, resultErr)
	}

	run(t, graintest.Config{Incoming: []grains.Interceptor{asksForText}}, func(t *testing.T, w *world) {
		_, err := GetProbe(w, "a").Divide(w.ctx, 1, 1)
		require.ErrorContains(t, err, "the arguments of this call are not of type string")
		require.ErrorContains(t, err, "has type []int, and not string")

		_, err = grains.Result[string](w.ctx)
		require.ErrorIs(t, err, grains.ErrNoResult)
	})
}

// idleEngine runs its interceptors around calls that do nothing.
type idleEngine struct {
	wire.Engine
	around []grains.Interceptor
}

func (e *idleEngine) Call(ctx context.Context, to wire.ID, inv wire.Invocation) error {
	return wire.InterceptOutgoing(ctx, e.around, e, wire.ID{}, to, inv, func(context.Context, wire.Engine, wire.ID, wire.Invocation) error { return nil })
}

func TestAnInterceptorThatAsksForNothingPaysForNothing(t *testing.T) {
	pass := func(ctx context.Context, _ grains.CallInfo, next func(context.Context) error) error { return next(ctx) }
	sleeper := GetSleeper(wire.NewCaller(&idleEngine{around: []grains.Interceptor{pass}}), "a")
	ctx := t.Context()

	allocations := testing.AllocsPerRun(100, func() { _ = sleeper.Sleep(ctx, time.Second) })
	require.EqualValues(t, 3, allocations, "the invocation, the interceptors' context, and next")
}
