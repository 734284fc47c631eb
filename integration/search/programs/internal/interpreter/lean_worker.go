package interpreter

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// LeanWorker is a Worker that has only a txn.State, so a method that is one transaction lends its turn.
type LeanWorker interface {
	Worker
	// Visit only counts as activity of the grain.
	Visit(ctx context.Context) error
}

// currentLab is global because a leanWorker can have no field for it. A process runs one lab.
var currentLab *Lab

// kinds returns the lab's kinds. It declares that LeanWorker.Transactional is one transaction, as generated code would that is older
// than the method's other statements. Those statements show whether the turn is back.
func (l *Lab) kinds() []grains.Kind {
	currentLab = l

	kinds := Grains(l)
	for _, kind := range kinds {
		if kind.Name() == "interpreter.LeanWorker" {
			kind.Grain().OneTransaction += " Transactional"
		}
	}

	return kinds
}

//grain:group Home
type leanWorker struct {
	grains.Implements[LeanWorker]
	added txn.State[[]int]
}

func (w *leanWorker) instance() *instance {
	return &instance{grain: w, lab: currentLab, added: &w.added}
}

func (w *leanWorker) Plain(ctx context.Context, r Request) (Reply, error) {
	return w.instance().serve(ctx, r)
}

func (w *leanWorker) ReadOnly(ctx context.Context, r Request) (Reply, error) {
	return w.instance().serve(ctx, r)
}

func (w *leanWorker) Reentrant(ctx context.Context, r Request) (Reply, error) {
	return w.instance().serve(ctx, r)
}

func (w *leanWorker) Idempotent(ctx context.Context, r Request) (Reply, error) {
	return w.instance().serve(ctx, r)
}

func (w *leanWorker) Transactional(ctx context.Context, r Request) (_ Reply, err error) {
	method := w.instance().beginTransactional(ctx, r)
	defer method.end(&err)

	return txn.AtomicValue(ctx, w, method.attempt)
}

func (w *leanWorker) OneWay(ctx context.Context, r Request) error {
	_, err := w.instance().serve(ctx, r)
	return err
}

func (w *leanWorker) Ordered(ctx context.Context, r Request) error { return w.OneWay(ctx, r) }

func (w *leanWorker) Durable(ctx context.Context, r Request) error {
	currentLab.deliver(ctx, w, w.instance(), r)
	return nil
}

func (w *leanWorker) Tick(ctx context.Context, _ grains.Tick) error {
	w.instance().tick(ctx)
	return nil
}

func (w *leanWorker) Hold(ctx context.Context, r Request) error { return w.instance().hold(ctx, r) }

func (w *leanWorker) OnActivate(ctx context.Context) error { return w.instance().activate(ctx) }

func (w *leanWorker) OnDeactivate(ctx context.Context) error {
	w.instance().deactivate(ctx)
	return nil
}

func (w *leanWorker) Inspect(ctx context.Context) (Stored, error) {
	added, err := txn.AtomicValue(ctx, w, w.added.Read)
	return Stored{Added: added}, err
}

func (w *leanWorker) Visit(context.Context) error {
	self := w.instance()
	self.run().enter(w, self, &invocation{}).exit()

	return nil
}

// invite has another caller ask for the turn of a LeanWorker, and returns when that call waits or has run. Few programs have
// such a caller themselves. It reports whether the grain has had another turn meanwhile.
func (f *frame) invite() (overlapped bool) {
	if !f.hasTurn || f.worker.full != nil {
		return false
	}

	before := f.conflictingActivity()
	visited := GetLeanWorker(grains.IfActive(f.run.caller), f.run.key(f.worker.index()))
	f.run.lab.start(func() { _ = visited.Visit(context.Background()) }) // the grain may have been deactivated

	time.Sleep(time.Microsecond)

	return f.conflictingActivity() != before
}
