package host

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// runSeries replaces activation.run for a delivery with a wire.Series, which has several events of one key in one call. Each
// event has a turn of its own, so other calls, interceptors, timeouts and fencing treat it as if it had arrived alone. The
// results are those of the last event that has run.
func (a *activation) runSeries(ctx context.Context, r request) (callOutcome, error) {
	series := r.background.Series
	start := time.Now()
	first, _ := r.runner.(*encodedCall)
	local, _ := r.runner.(wire.Invocation)
	if local != nil {
		first = &encodedCall{method: r.method, args: local.AppendArgs(nil)}
		r.runner = first
	}

	outcome, err := a.run(wire.WithSeriesValues(ctx, first.args), &r)
	for _, args := range series.Args {
		if outcome != ran || err != nil {
			break
		}

		// The method of a series returns a bool, and the next event runs only after true. first has the result of the last
		// event that has run, and series.Passed counts the events before that one.
		if mayContinue, _ := wire.TakeBool[bool](first.result); !mayContinue || !a.continuesSeries(ctx, start) {
			break
		}

		next := &encodedCall{method: r.method, args: args}
		r.runner = next
		series.Passed.Add(1) // before the call: a caller on this silo may give up on it
		outcome, err = a.run(wire.WithSeriesValues(ctx, args), &r)
		if outcome == notRun {
			series.Passed.Add(-1)
			outcome = ran
			err = nil
			break
		}

		first.result = next.result
		first.badArguments = next.badArguments
	}

	if local != nil && outcome == ran {
		if f, ok := err.(*encodedError); ok {
			err = wire.MethodError(f.error, r.method.ErrorTable())
		} else if err == nil {
			err = local.DecodeResult(first.result)
		}
	}

	return outcome, err
}

// continuesSeries reports whether the next event of a series may begin. It may not after a recent deletion of events with the
// grain's key, because only the sender knows which events were deleted.
func (a *activation) continuesSeries(ctx context.Context, start time.Time) bool {
	if time.Since(start) >= tuning.Get().SeriesTime || ctx.Err() != nil || a.host.draining.Load() {
		return false
	}
	log, ok := a.Events().(interface{ DeletedLately(key string) bool })
	return ok && !log.DeletedLately(a.id().Key())
}
