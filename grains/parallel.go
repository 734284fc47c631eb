package grains

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"sync"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// maxParallel is how many functions of one Parallel run at a time. It is below the default of silo.Config.Queue, so the calls
// fit even if all go to one grain, or all call back.
const maxParallel = 1000

// Parallel runs the functions concurrently, waits for all of them, and returns their errors joined in the order of the
// functions. Use it instead of goroutines to make several calls at a time:
//
//	var calls []func(context.Context) error
//	for name := range a.followers {
//		follower := GetAccount(a, name)
//		calls = append(calls, func(ctx context.Context) error { return follower.Deliver(ctx, message) })
//	}
//	return grains.Parallel(ctx, calls...)
//
// The functions must not use the grain's fields, and that includes its states. Copy what they need before the call, and
// let each write its result to a variable of its own. grainc warns where it can see such a use.
//
// A reentrant method gives up its turn once, before the first function starts, and has it again when Parallel returns. Other
// calls of the grain run in between, including those that the functions cause, so fields may have changed. Any other method
// keeps its turn, even if a function waits with [Receive]. Outside of grains Parallel only runs the functions.
//
// Inside a transaction the turn is always kept, and the calls commit or abort together. Outside of one, each function may
// begin its own transaction. Such a transaction does not hold the grain's turn, and cannot use the grain's own states.
//
// The calls of one transaction run one at a time at each grain, including calls that come back to the grain that waits in
// Parallel. So two functions whose calls need the same grains in opposite orders can wait for each other until the deadline.
//
// At most 1,000 functions run at a time, and the others start in order as those return. So a long list does not overload the
// silos, but a function must not wait for a later one.
//
// An error does not stop the other functions. To stop them, for example after the first answer, pass a context from
// context.WithCancel and cancel it in a function. Parallel still waits for all of them, and a call on the same silo returns
// only when its method does.
//
// If a function panics or calls runtime.Goexit, Parallel does the same after all have returned. The stack of the original
// panic goes to the silo's log, or outside of grains to standard error.
func Parallel(ctx context.Context, calls ...func(context.Context) error) error {
	if len(calls) == 0 {
		return nil
	}

	outcomes := make([]parallelOutcome, len(calls))
	runAll := func() { runConcurrently(ctx, calls, outcomes) }

	var fencedErr error
	host, inTurn := ctx.Value(wire.WaiterKey{}).(parallelHost)
	if inTurn {
		fencedErr = host.AwaitParallel(ctx, runAll)
	} else {
		runAll()
	}

	var failures []error
	for i := range outcomes {
		outcome := &outcomes[i]
		if !outcome.returned {
			outcome.raise(host)
		}
		if outcome.err != nil {
			failures = append(failures, outcome.err)
		}
	}

	if fencedErr != nil {
		return fencedErr
	}

	return errors.Join(failures...)
}

// parallelHost is the activation in whose turn Parallel is called.
type parallelHost interface {
	// AwaitParallel calls wait, which runs the functions, and returns with the turn. An error means that the silo has lost the
	// right to run the turn: see ErrFenced.
	AwaitParallel(ctx context.Context, wait func()) error
	// Panicked logs a panic.
	Panicked(method string, value any, stack []byte) error
}

// runConcurrently runs each function on its own goroutine, and returns when all have ended.
func runConcurrently(ctx context.Context, calls []func(context.Context) error, outcomes []parallelOutcome) {
	running := make(chan struct{}, min(len(calls), maxParallel)) // holds one element per running function

	var wg sync.WaitGroup
	for i, call := range calls {
		running <- struct{}{}
		wg.Go(func() {
			defer func() { <-running }()
			outcomes[i].run(ctx, call)
		})
	}

	wg.Wait()
}

// parallelOutcome records how one function of Parallel has ended.
type parallelOutcome struct {
	returned bool
	err      error

	panicValue any // nil after runtime.Goexit
	stack      []byte
}

// run calls the function, and records how it ends.
func (o *parallelOutcome) run(ctx context.Context, call func(context.Context) error) {
	defer func() {
		o.panicValue = recover()
		if o.panicValue != nil {
			o.stack = debug.Stack()
		}
	}()

	o.err = call(ctx)
	o.returned = true
}

// raise repeats the function's panic or runtime.Goexit on the calling goroutine. host is nil outside of grains.
func (o *parallelOutcome) raise(host parallelHost) {
	if o.panicValue == nil {
		runtime.Goexit()
	}

	if host != nil {
		_ = host.Panicked("a function of grains.Parallel", o.panicValue, o.stack)
	} else {
		fmt.Fprintf(os.Stderr, "a function of grains.Parallel panicked: %v\n%s", o.panicValue, o.stack)
	}

	panic(o.panicValue)
}
