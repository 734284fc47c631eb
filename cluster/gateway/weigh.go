package gateway

import (
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// weight is the memory that one request decodes to. It counts against the Budget of the session until release.
type weight struct {
	session *session.Session
	most    int // the silo's MaxMessage
	bytes   int
	held    []func()
}

func (w *weight) scale() meter.Scale {
	s := meter.For(w.most)
	s.Reserve = w.reserve
	return s
}

// reserve holds at least a total. It takes an eighth more, so that it is seldom called for.
func (w *weight) reserve(total int) error {
	if total <= w.bytes {
		return nil
	}
	total += total / 8
	release, err := w.session.Hold(total - w.bytes)
	if err == nil {
		w.bytes, w.held = total, append(w.held, release)
	}
	return err
}

func (w *weight) release() {
	for _, release := range w.held {
		release()
	}
}

// operation weighs an operation on a variable of a kind. Others refuse a kind that is no variable.
func (w *weight) operation(k wire.Kind, op []byte) error {
	if v := k.Variable(); v != nil {
		return wire.WeighOperation(v.Lattice, op, w.scale())
	}
	return nil
}
