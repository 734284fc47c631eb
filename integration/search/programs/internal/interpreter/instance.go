package interpreter

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// instance is an activation of a Worker or a LeanWorker.
type instance struct {
	grain implementation
	lab   *Lab
	added *txn.State[[]int]
	// full is nil for a LeanWorker.
	full *worker
}

type implementation interface {
	grains.Caller
	grains.Implementation
	Key() Key
}

func (w *instance) run() *run { return w.lab.run(int(w.grain.Key().Run)) }

func (w *instance) index() int { return int(w.grain.Key().Index) }

func (w *instance) tick(ctx context.Context) {
	w.lab.deliver(ctx, w.grain, w, w.run().reminderOf(w.index()))
}

// reference returns a reference to a grain of the program.
func (r *run) reference(c grains.Caller, index int) Worker {
	if r.program.Grains[index].OnlyStates {
		return GetLeanWorker(c, r.key(index))
	}

	return GetWorker(c, r.key(index))
}
