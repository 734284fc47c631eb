package edge

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Holdable is the handle of a variable, or a dataflow.View.
type Holdable interface{ ID() grains.ID }

// Hold has the node keep variables and views up to date, and in its store, until Release. It returns when the node has a copy
// of each: at once if it has them already, however old they are; see CatchUp. A node may hold 16,384 variables.
//
// The error is an ErrNotHeld if a copy is missing and the node is offline; it is fetched at the next contact. It is a
// grains.ErrDenied if the silo's Config.AuthorizeRead refuses it.
func (n *Node) Hold(ctx context.Context, all ...Holdable) error {
	var first error
	n.step(func(m *device.Machine) {
		for _, h := range all {
			if n.closed || n.isView(h.ID()) {
				continue
			}
			if _, err := m.Read(h.ID()); !errors.Is(err, wire.ErrDenied) { // those are asked for below, if the node is online
				_ = m.Hold(h.ID()) // its error comes again below
			}
		}
	})
	for _, h := range all {
		var err error
		switch id := h.ID(); {
		case n.isView(id):
			_, err = (*engine)(n).Follow(ctx, id.Kind())
		case !errors.Is(first, ErrOffline):
			err = named(id, n.whenHeld(ctx, id, func() error {
				_, err := n.machine.Read(id)
				return err
			}))
		}
		if first == nil {
			first = err
		}
	}
	return first
}

// CatchUp waits until each variable that the node holds shows what its silo's replica had when the node connected, or newer.
// Changes arrive by themselves, so only a program that reads once after Open requires it. It does not wait for views that a
// silo computes. While the silo reaches no replica of a variable, it waits until ctx ends.
//
// The error is an ErrOffline if the node has no silo and cannot connect now, or loses it meanwhile. The copies stay readable.
func (n *Node) CatchUp(ctx context.Context) error {
	if err := n.contact(ctx); err != nil {
		return err
	}
	for _, id := range n.Held() {
		current := false
		err := n.await(ctx, func(m *device.Machine) bool {
			current = !m.Asked(id) || m.Current(id)
			return current || n.lines[device.Silo] == nil
		})
		if err == nil && !current {
			err = ErrOffline
		}
		if err != nil {
			return named(id, err)
		}
	}
	return nil
}

func (n *Node) isView(id wire.ID) bool {
	k := n.kinds[id.Kind()]
	return k.Variable() == nil && k.Node() != nil
}

// Release deletes the node's copies of variables and views, and ends their watches. Changes that wait are still handed in.
func (n *Node) Release(all ...Holdable) {
	for _, h := range all {
		if id := h.ID(); n.isView(id) {
			n.copies.Release(id.Kind())
		} else {
			n.step(func(m *device.Machine) { m.Release(id) })
		}
	}
}

// Held returns the variables that the node can show, sorted. These include what its processes have read.
func (n *Node) Held() []grains.ID {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.machine.Held("")
}

const (
	// peerTime is how long a variable is expected from a peer while there is no silo.
	peerTime = time.Second
	// postponedTime is how long one is waited for that the silo cannot serve.
	postponedTime = 5 * time.Second
)

// whenHeld calls use under mu. If that fails because a variable is not held, it fetches the variable and calls use again.
func (n *Node) whenHeld(ctx context.Context, id wire.ID, use func() error) error {
	try := func() error {
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.closed {
			return ErrClosed
		}
		return use()
	}
	err := try()
	if !errors.Is(err, ErrNotHeld) && !errors.Is(err, wire.ErrDenied) {
		return err
	}
	offline := n.contact(ctx)
	if offline != nil && errors.Is(err, wire.ErrDenied) {
		return err
	}
	if err := n.obtain(ctx, id, offline); err != nil {
		return err
	}
	return try()
}

// obtain asks for a variable, and waits for it while there is somebody to send it.
func (n *Node) obtain(ctx context.Context, id wire.ID, offline error) (err error) {
	if n.step(func(m *device.Machine) { err = m.Hold(id) }); err != nil {
		return err
	}
	wait := func(limit time.Duration, hope func(*device.Machine) bool) {
		bounded := ctx
		if limit > 0 {
			var cancel context.CancelFunc
			bounded, cancel = context.WithTimeout(ctx, limit)
			defer cancel()
		}
		_ = n.await(bounded, func(m *device.Machine) bool { // err says what is missing
			_, err = m.Read(id)
			return !errors.Is(err, ErrNotHeld) || !m.Asked(id) || !hope(m)
		})
	}
	online := func(*device.Machine) bool { return n.lines[device.Silo] != nil }
	wait(0, func(m *device.Machine) bool { return online(m) && !m.Postponed(id) })
	wait(postponedTime, online)
	wait(peerTime, func(m *device.Machine) bool { return m.Peers() > 0 })
	if !errors.Is(err, ErrNotHeld) {
		return err
	}
	switch {
	case n.life.Err() != nil:
		return ErrClosed
	case ctx.Err() != nil:
		return fmt.Errorf("%w: %w", ctx.Err(), err)
	case offline == nil:
		offline = n.Status().Offline
	}
	if offline != nil {
		return &notHeld{err, offline}
	}
	return err
}

// notHeld is an ErrNotHeld, and why no silo sends it.
type notHeld struct{ missing, offline error }

func (e *notHeld) Error() string {
	return fmt.Sprintf("%v, and cannot fetch one: %s", e.missing, wire.WithoutFate(e.offline.Error()))
}
func (e *notHeld) Unwrap() []error { return []error{e.missing, e.offline} }

// catchUp waits, for a moment at most, until variables that are held show what a replica has.
func (n *Node) catchUp(ctx context.Context, all ...wire.ID) {
	n.step(func(m *device.Machine) {
		for _, id := range all {
			m.Refresh(id)
		}
	})
	ctx, cancel := context.WithTimeout(ctx, contactTime)
	defer cancel()
	for _, id := range all { // the changes are made, whatever becomes of this
		_ = n.await(ctx, func(m *device.Machine) bool { return !m.Asked(id) || m.Current(id) || n.lines[device.Silo] == nil })
	}
}
