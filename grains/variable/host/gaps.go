package host

import (
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Parts of a composition share the dots of this store, so that each part's context has a gap for every dot that another
// part got. This store alone can tell that nothing is to come there. It says so when a variable's log is due to be
// rewritten, in a delta like that of a write.

// gapped is what objects are that may have gaps.
type gapped interface {
	CloseGaps(actor crdt.Actor, own []byte) ([]byte, error)
}

// closeGaps queues what closes the gaps of this store's dots in a variable, and says whether there were any. It is asked
// once for each time that the log is rewritten. It belongs to the goroutine that commits.
func (v *variable) closeGaps(cfg *Config, q *queue) bool {
	if v.closing = !v.closing; !v.closing {
		return false
	}
	var delta []byte
	var err error
	v.use(func(o wire.Object) {
		if g, ok := o.(gapped); ok {
			delta, err = g.CloseGaps(cfg.Actor, v.joined)
		}
	})
	if err != nil {
		cfg.Logger.Error("variable: gaps are left in its state", "variable", v.id.String(), "error", err)
	}
	v.closing = err == nil && len(delta) > 0 && q.put(&entry{variable: v, delta: delta}, false) == nil
	return v.closing
}
