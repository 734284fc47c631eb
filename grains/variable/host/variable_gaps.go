package host

import (
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The parts of a composed CRDT (a CRDT that contains other CRDTs) draw their dots from one counter of this store. Each part's
// context, the set of dots that it has seen, therefore has a gap for every dot that went to another part, and the gaps take up
// space. Only this store knows that no dot will ever fill them. It publishes that fact in an ordinary delta, which the committer
// queues before it rewrites a variable's log or unloads an empty variable.

// gapCloser is an object that may have such gaps.
type gapCloser interface {
	CloseGaps(actor crdt.Actor, writerState []byte) ([]byte, error)
}

// closeGaps queues the delta that closes the gaps between this store's dots in a variable, and reports whether it has queued one.
// If so, the caller postpones its rewrite. The next call returns false immediately, so that the rewrite takes place. Only the
// committer calls it.
func (v *variable) closeGaps(cfg *Config, q *queue) bool {
	v.closingGaps = !v.closingGaps
	if !v.closingGaps {
		return false
	}

	var delta []byte
	var err error
	v.use(func(o wire.Object) {
		if g, ok := o.(gapCloser); ok {
			delta, err = g.CloseGaps(cfg.Actor, v.joinedWriterState)
		}
	})

	if err != nil {
		cfg.Logger.Error("variable: gaps are left in its state", "variable", v.id.String(), "error", err)
	}

	v.closingGaps = err == nil && len(delta) > 0 && q.put(&entry{variable: v, delta: delta}, false) == nil
	return v.closingGaps
}
