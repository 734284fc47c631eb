package interpreter

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/integration/search/programs/internal/program"
)

// activate runs the steps of OnActivate once. Later activations end as the first one did, so the result of a call does not
// depend on how many activations were attempted before it.
func (w *instance) activate(ctx context.Context) error {
	r := w.run()
	index := w.index()
	if r.isInspected.Load() {
		return nil
	}

	grain := &r.program.Grains[index]
	state := &r.grains[index]

	execution := r.firstHook(r.trace.OnActivate, index)
	if execution != nil {
		panicked, err := w.runHook(ctx, execution, grain.OnActivate)
		r.update(func() { state.activation = hookResult{err: err, panicked: panicked} })
	}

	if !grain.Fragile {
		return nil
	}

	var result hookResult
	r.update(func() { result = state.activation })
	if result.panicked != nil {
		panic(result.panicked)
	}

	return result.err
}

type hookResult struct {
	err      error
	panicked any
}

func (w *instance) deactivate(ctx context.Context) {
	r := w.run()
	index := w.index()
	if r.isInspected.Load() {
		return
	}

	execution := r.firstHook(r.trace.OnDeactivate, index)
	if execution != nil {
		_, _ = w.runHook(ctx, execution, r.program.Grains[index].OnDeactivate)
	}
}

func (w *instance) runHook(ctx context.Context, execution *program.Execution, steps []program.Step) (panicked any, err error) {
	f := w.run().enter(w.grain, w, &invocation{})
	defer f.exit()
	defer func() { panicked = recover() }()

	f.arrive(ctx, execution, time.Time{})

	return nil, f.execute(ctx, execution, steps)
}
