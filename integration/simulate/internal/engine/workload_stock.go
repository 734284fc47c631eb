package engine

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
)

// stockCounter has fewer replicas than most clusters have silos, so that former replicas keep rights. It is a function because
// grainc would generate code for a package-level variable.
func stockCounter() variable.Var[*variable.BoundedCounterHandle] {
	return variable.BoundedCounter(stockKind, variable.Replicas(2))
}

// stock models that counter.
type stock struct {
	added atomic.Int64 // by the additions that may have taken effect
	taken atomic.Int64 // by the takes that were acknowledged
}

// changeStock adds to the counter or takes from it. It tries to take more than it adds, so that the counter stays nearly empty.
func (p *process) changeStock() {
	s := &p.w.stock
	counter := stockCounter().On(wire.NewPlace(handleEngine{process: p}))
	amount := model.Pick[int64](1, 2, 3)

	if s.added.Load() == 0 || model.OneIn(4) {
		added := 2 * amount
		s.added.Add(added)
		err := p.do("addition to the stock", counter.ID(), wire.One, func(ctx context.Context) error { return counter.Add(ctx, uint64(added)) })
		if isRefusal(err) {
			s.added.Add(-added)
		}
		return
	}

	if p.do("take", counter.ID(), wire.One, func(ctx context.Context) error { return counter.Take(ctx, uint64(amount)) }) == nil {
		p.w.checkTaken(s.taken.Add(amount))
	}
}

// handleEngine is the part of a wire.Engine that a handle needs for its writes.
type handleEngine struct {
	wire.Engine
	process *process
}

// Mutate implements wire.Engine.
func (e handleEngine) Mutate(ctx context.Context, id wire.ID, op []byte) error {
	return e.process.host.Mutate(ctx, id, op)
}

// Hosted implements wire.Engine.
func (e handleEngine) Hosted(name string) (wire.Kind, bool) {
	kind, ok := e.process.w.kinds[name]

	return kind, ok
}

// heirOf implements host.Config.Heir. A store that was lost may have been the only one to know of a take, so no rights return
// after that.
func (w *world) heirOf(_ context.Context, actor crdt.Actor) (crdt.Actor, error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.lost != nil {
		return 0, errors.New("a store was lost")
	}

	return w.heirs[actor], nil
}
