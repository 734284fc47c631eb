package host

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file lets a grain be an observer (Observe) and call observers (Tell); see grains.Observer. Config.Observers does the
// delivery. The activation only runs each call of its observers in a turn, and ends them when it ends.

// observerTable has the observers that grains have created here, each with the function that ends it. An observer is called in
// turns of its grain, and ends with the activation. Few activations have any, so they have no field for them.
type observerTable struct {
	count        atomic.Int64
	mu           sync.Mutex
	byActivation map[*activation]map[wire.ObserverRef]func()
}

func (s *observerTable) add(a *activation, ref wire.ObserverRef, end func()) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.byActivation == nil {
		s.byActivation = map[*activation]map[wire.ObserverRef]func(){}
	}
	if s.byActivation[a] == nil {
		s.byActivation[a] = map[wire.ObserverRef]func(){}
	}

	s.byActivation[a][ref] = end
	s.count.Add(1)
}

// remove ends an observer, once.
func (s *observerTable) remove(a *activation, ref wire.ObserverRef) {
	s.mu.Lock()
	end, ok := s.byActivation[a][ref]
	if ok {
		s.count.Add(-1)
	}
	delete(s.byActivation[a], ref)
	if len(s.byActivation[a]) == 0 {
		delete(s.byActivation, a)
	}
	s.mu.Unlock()

	if ok {
		end()
	}
}

// end ends the observers of an activation that is gone.
func (s *observerTable) end(a *activation) {
	if s.count.Load() == 0 {
		return
	}

	s.mu.Lock()
	refs := slices.Collect(maps.Keys(s.byActivation[a]))
	s.mu.Unlock()

	for _, ref := range refs {
		s.remove(a, ref)
	}
}

// Observe implements wire.ObserverHost: the observer is called in turns of the grain, until the activation ends. handler gets each
// such call, as a wire.Told.
func (a *activation) Observe(handler wire.Hear) (ref wire.ObserverRef, stop func(), err error) {
	if a.host.Observers == nil {
		return ref, nil, fmt.Errorf("observing: %w", wire.ErrUnsupported)
	}

	ref, end, err := a.host.Observers.Observe(func(ctx context.Context, t wire.Told) error {
		v, err := a.run(ctx, &request{method: observerMethod, name: "an observer's method", runner: observerCall{handler, t}, internal: true})
		if err == errEnded && v == notRun {
			return nil // the observer is about to be stopped
		}
		return err
	})
	if err != nil {
		return ref, nil, err
	}

	a.host.Meter.pin(a)
	a.host.observers.add(a, ref, end)
	stop = func() { a.host.observers.remove(a, ref) }
	if !a.scheduler.isPresent() { // the activation may have ended before the observer was added to the table
		stop()
	}

	return ref, stop, nil
}

// observerMethod stands for the methods of observers.
var observerMethod wire.Handler = &wire.Method[struct{}, struct{}]{Name: "Observe", Args: wire.EmptyCodec, Result: wire.EmptyCodec}

// observerCall is the runner of a call of an observer.
type observerCall struct {
	handler wire.Hear
	message wire.Told
}

func (h observerCall) Run(ctx context.Context, _ any) error { return h.handler(ctx, h.message) }

// Tell implements wire.ObserverHost. An activation whose silo has lost the grain calls no observer.
func (a *activation) Tell(ctx context.Context, observer wire.ObserverRef, t wire.Told) error {
	if a.host.Observers == nil {
		return wire.ErrUnsupported
	}
	if err := a.mayContinue(ctx); err != nil {
		return err
	}

	err := a.host.Observers.Tell(ctx, observer, t)

	// Inside a transaction the call is buffered until the attempt ends. If the coordinator's notice of that end is lost, the
	// attemptMonitor queries the coordinator.
	if branch := link.BranchOf(wire.BlockOf(ctx)); branch != nil && err == nil {
		a.host.attempts.register(branch.Holder.Attempt, branch.Coordinator)
	}

	return err
}

// notifyObservers passes a notice about an attempt to Config.Observers, which may hold calls that were made in the attempt.
func (p *attemptTable) notifyObservers(n link.Notice) {
	if holder, ok := p.config.Observers.(*link.Observers); ok {
		holder.Settle(n) // sends or discards those calls, if the attempt has ended
	}
}
