package interpreter

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/search/programs/internal/program"
)

// goroutine is that of a Go step. It waits for the end of its method and its transaction, or until the transaction joins it.
type goroutine struct {
	joined, done chan struct{}
}

// withoutTurn returns the frame of a function that runs on another goroutine.
func (f *frame) withoutTurn() *frame {
	inner := *f
	inner.hasTurn = false

	return &inner
}

func (f *frame) parallel(ctx context.Context, record *program.Record, step *program.Step) error {
	execution := f.run.newExecution(record)
	branch := f.withoutTurn()

	var calls []func(context.Context) error
	for i := range step.Body {
		calls = append(calls, func(ctx context.Context) error { return branch.step(ctx, execution, &step.Body[i]) })
	}

	return grains.Parallel(ctx, calls...)
}

func (f *frame) spawn(ctx context.Context, record *program.Record, step *program.Step) {
	g := &goroutine{joined: make(chan struct{}), done: make(chan struct{})}
	if f.attempt != nil {
		f.run.update(func() { f.attempt.goroutines = append(f.attempt.goroutines, g) })
	}

	inner := f.withoutTurn()
	inner.deadline = time.Time{}
	ctx = context.WithoutCancel(ctx)

	f.run.lab.start(func() {
		defer close(g.done)

		isJoined := f.awaitStart(g)
		execution := f.run.newExecution(record)
		f.run.update(func() { execution.Joined = isJoined })

		inner.executeAlone(ctx, execution, step.Body)
	})
}

// awaitStart waits until a goroutine may run its steps, and reports whether its transaction waits for it.
func (f *frame) awaitStart(g *goroutine) bool {
	if f.attempt != nil {
		select {
		case <-g.joined:
			return true
		case <-f.attempt.ended:
		}
	}

	if f.returned != nil {
		<-f.returned
	}
	time.Sleep(shortSleep)

	return false
}

// joinGoroutines runs the goroutines of the attempt, one after the other.
func (f *frame) joinGoroutines() {
	var goroutines []*goroutine
	f.run.update(func() { goroutines = f.attempt.goroutines })

	for _, g := range goroutines {
		close(g.joined)
		<-g.done
	}
}

// leave makes a call on a goroutine. The call's result is that of the step's execution.
func (f *frame) leave(ctx context.Context, record *program.Record, step *program.Step) string {
	if step.Has(program.WithoutCancel) {
		ctx = context.WithoutCancel(ctx)
	}

	request := f.request(record, step)
	target := f.target(step)
	execution := f.run.newExecution(record)
	returned := make(chan struct{})

	f.run.lab.start(func() {
		defer close(returned)
		f.finish(&execution.Result, target.Hold(ctx, request), nil)
	})

	if step.Form == program.Racing {
		return ""
	}

	select {
	case <-f.run.invocation(request.Invocation).holding:
		return program.StillRunning
	case <-returned:
		return ""
	}
}

// hold writes once. Unless it races, it then outlasts its transaction, and writes again.
func (w *instance) hold(ctx context.Context, request Request) error {
	call := w.run().invocation(request.Invocation)
	f := w.run().enter(w.grain, w, call)
	defer f.exit()

	err := w.add(ctx, call.step.ID)
	if call.step.Form == program.Racing {
		return err
	}

	call.holding <- struct{}{}
	<-call.attempt.ended
	time.Sleep(shortSleep)

	return w.add(ctx, call.step.ID)
}
