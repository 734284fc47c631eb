package engine

import (
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
)

// The workload focus uses the variables of silos that are being replaced. That lasts only a moment, and random operations are
// spread over all silos and the whole run.

// beingReplaced returns the processes that serve although they are leaving, or have lost their lease.
func (w *world) beingReplaced() []*process {
	return slices.DeleteFunc(w.serving(), func(p *process) bool { return !p.leaving.Load() && !p.leaseLost.Load() })
}

// keyAttempts bounds the search for a key of a process, which may no longer be a replica of any.
const keyAttempts = 16

// ownKey returns a new set, of which the process probably takes itself for a replica.
func (p *process) ownKey() (id wire.ID) {
	for range keyAttempts {
		id = p.w.newKey()
		if p.views.Current().IsReplica(id, p.w.kindOf(id).Replicas, p.ID) {
			break
		}
	}

	return id
}

// useOwnSet has any process write a set of this one. If another has written it, this one reads it.
func (p *process) useOwnSet() {
	writer := model.Pick(append(p.w.serving(), p, p)...)
	wr := &write{id: p.ownKey(), level: model.Pick(wire.One, wire.One, wire.Majority, wire.All)}

	if writer.write(wr) && writer != p {
		p.read(wr)
	}
}
