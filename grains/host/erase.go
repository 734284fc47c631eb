package host

import (
	"context"
	"errors"

	states "github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
)

var errErased = errors.New("an operator erases it")

// Erase waits for a turn of a grain, and ends its activation without OnDeactivate, which might save. Then it calls erase. The
// next activation begins after that. The error is a *view.Refusal if this silo does not serve the grain.
func (h *Host) Erase(ctx context.Context, id wire.ID, erase func(states.Owner) error) error {
	var e erasure
	err := h.bareTurn(ctx, id, "an operator", func(a *activation) runner {
		e = erasure{a: a, erase: erase}
		return &e
	})
	if e.ran { // the turn was fenced with all others
		return e.err
	}
	return err
}

// erasure is the turn of an Erase.
type erasure struct {
	a     *activation
	erase func(states.Owner) error
	ran   bool
	err   error
}

// Run implements runner.
func (e *erasure) Run(context.Context, any) error {
	a := e.a
	a.wake()
	a.dropped = true
	wounds := a.end()
	a.rest()
	a.act(wounds)
	a.revoke(errErased) // reentrant methods may wait to go on
	defer a.host.leave(a, errErased.Error())
	a.host.memories.take(a.host, a.id(), a.token)
	if e.err = e.erase(a.owner()); e.err == nil {
		e.err = a.resume() // otherwise another silo may have loaded the grain meanwhile
	}
	e.ran = true
	return nil
}
