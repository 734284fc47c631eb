package host

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// runSeries is run for a try with a wire.Series: several events of one key that travel in one call. Each event has a
// turn of its own, so other calls, interceptors, timeouts and fences treat it as if it had come alone. The results are
// those of the last event that has run.
func (a *activation) runSeries(ctx context.Context, r request) (verdict, error) {
	series := r.background.Series
	began := time.Now()
	first, _ := r.what.(*encodedCall)
	local, _ := r.what.(wire.Invocation)
	if local != nil {
		first = &encodedCall{method: r.method, args: local.AppendArgs(nil)}
		r.what = first
	}

	v, err := a.run(wire.WithSeriesValues(ctx, first.args), &r)
	for _, args := range series.Args {
		if v != ran || err != nil {
			break
		}

		// The method of a series returns a bool, and the next event runs only after true. first has the result of the last
		// event that has run, and series.Passed counts the events before that one.
		if taken, _ := wire.TakeBool[bool](first.result); !taken || !a.continuesSeries(ctx, began) {
			break
		}

		next := &encodedCall{method: r.method, args: args}
		r.what = next
		series.Passed.Add(1) // before the call: a caller on this silo may give up on it
		v, err = a.run(wire.WithSeriesValues(ctx, args), &r)
		if v == notRun {
			series.Passed.Add(-1)
			v = ran
			err = nil
			break
		}

		first.result = next.result
		first.bad = next.bad
	}

	if local != nil && v == ran {
		if f, ok := err.(*encodedError); ok {
			err = wire.MethodError(f.error, r.method.ErrorTable())
		} else if err == nil {
			err = local.DecodeResult(first.result)
		}
	}

	return v, err
}

// continuesSeries says whether the next event of a series may begin. Not after a deletion: only the sender knows which
// events were deleted.
func (a *activation) continuesSeries(ctx context.Context, began time.Time) bool {
	if time.Since(began) >= tuning.Get().SeriesTime || ctx.Err() != nil || a.host.draining.Load() {
		return false
	}
	log, ok := a.Events().(interface{ DeletedLately(key string) bool })
	return ok && !log.DeletedLately(a.id().Key())
}
