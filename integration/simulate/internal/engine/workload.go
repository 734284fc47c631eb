package engine

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
)

// requestTimeout is longer than an operation waits for a new replica.
const requestTimeout = 8 * time.Second

// startWorkloads begins operations until ctx ends. The group waits for all of them.
func (w *world) startWorkloads(ctx context.Context) *sync.WaitGroup {
	var load sync.WaitGroup

	// The pauses grow with each operation, so that a long run costs little more than a short one.
	repeatAt := func(processes func() []*process, pause time.Duration, operation func(*process)) {
		load.Go(func() {
			for backoff.Sleep(ctx, model.UpTo(pause)) {
				if some := processes(); len(some) > 0 {
					load.Go(func() { operation(model.Pick(some...)) })
					pause += pause / 12
				}
			}
		})
	}
	repeat := func(pause time.Duration, operation func(*process)) { repeatAt(w.serving, pause, operation) }

	if w.plan.On("focus") {
		repeatAt(w.beingReplaced, 50*time.Millisecond, (*process).useOwnSet)
	}
	if w.plan.On("writes") {
		repeat(50*time.Millisecond, (*process).writeSet)
	}
	if w.plan.On("sessions") {
		repeat(200*time.Millisecond, (*process).writeInSession)
	}
	if w.plan.On("commits") {
		repeat(150*time.Millisecond, (*process).commitSets)
	}
	if w.plan.On("stock") {
		repeat(200*time.Millisecond, (*process).changeStock)
	}
	repeat(200*time.Millisecond, (*process).readSet)

	if w.plan.On("probe-ms") {
		load.Go(func() { w.probeReplicas(ctx, &load) })
	}

	return &load
}

var errCallerEnded = errors.New("the caller's process has ended")

// do runs an operation at a level, and counts its outcome under the name what.
func (p *process) do(what string, id wire.ID, level wire.Level, operation func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(variable.WithLevel(p.life, level), requestTimeout)
	defer cancel()

	before := p.w.situationOf(p)
	err := operation(ctx)
	if !p.runs() {
		return errCallerEnded
	}

	outcome := "unknown"
	switch {
	case err == nil:
		outcome = "succeeded"
	case isRefusal(err):
		outcome = "failed"
	case !errors.Is(err, wire.ErrUnknown) && ctx.Err() == nil:
		p.w.Fail("errors", "%v: the error of a %s of %v does not say whether it had an effect: %v", p.Run, what, id, err)
	}
	p.w.Count(what + plan.OutcomeSeparator + outcome)
	p.w.Note("%v: %s of %v since %.3f s: %v", p.Run, what, id, time.Since(before.time).Seconds(), err)

	if outcome == "failed" && level == wire.One && id.Kind() != stockKind && what != validatedRead && what != sessionRead {
		p.w.checkRefusal(p, id, before, err)
	}

	return err
}

// isRefusal reports whether an operation has surely had no effect.
func isRefusal(err error) bool {
	return !errors.Is(err, wire.ErrUnknown) && (errors.Is(err, wire.ErrNotExecuted) || errors.As(err, new(*crdt.NoRights)))
}
