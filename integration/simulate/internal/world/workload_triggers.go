package world

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
	"github.com/martinelli-go/martinelli/txn"
)

// startTriggers changes variables once each, in transactions or at Majority. Their trigger must act on each change.
func startTriggers(w *world) workload {
	var alarms list[*operation]
	w.repeat(1, 600*time.Millisecond, func() {
		inTransaction := oneIn(2)
		o := w.begin("alarm (in a transaction: %v)", inTransaction)
		alarms.add(o)

		w.do(o, func(ctx context.Context, c grains.Caller) error {
			raise := func(ctx context.Context) error { return app.Alarms.At(c, o.id).Add(ctx, o.id) }
			if inTransaction {
				return txn.Atomic(ctx, c, raise)
			}

			return raise(variable.WithLevel(ctx, variable.Majority))
		})
	})

	return workload{check: func() { w.awaitEffects("processes", &alarms, &app.AlarmReported) }}
}
