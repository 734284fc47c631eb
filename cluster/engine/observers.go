package engine

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// An observer is an object that receives one-way calls from grains. Observe registers its handler (wire.Hear), and Tell sends it
// one call (wire.Told). The Door is the entry point in front of the Engine.

// Observe implements wire.ObserverHost.
func (e *Engine) Observe(handler wire.Hear) (ref wire.ObserverRef, stop func(), err error) {
	return e.Observers.Observe(handler)
}

// Tell implements wire.ObserverHost.
func (e *Engine) Tell(ctx context.Context, observer wire.ObserverRef, t wire.Told) error {
	return e.Observers.Tell(ctx, observer, t)
}

// Observe implements wire.ObserverHost.
func (d *Door) Observe(handler wire.Hear) (ref wire.ObserverRef, stop func(), err error) {
	e, err := d.enter()
	if err != nil {
		return ref, nil, err
	}
	return e.Observers.Observe(handler)
}

// Tell implements wire.ObserverHost.
func (d *Door) Tell(ctx context.Context, observer wire.ObserverRef, t wire.Told) error {
	e, err := d.enter()
	if err != nil {
		return err
	}
	return e.Observers.Tell(ctx, observer, t)
}
