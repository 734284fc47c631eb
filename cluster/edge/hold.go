package edge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A node holds a variable because of Hold or Create, or because the application has used it. Reads and writes go through whenHeld,
// which first tries the state machine. If the copy is missing, whenHeld connects, waits in fetch for the silo or a peer to send the
// copy, and tries once more. The state machine decides what to fetch and to release. Ranges are in range.go, and package mirror
// keeps the copies of views.
//
// The state machine is a device.Machine. Its method Borrow requests a copy that may be evicted. Asked reports whether a variable
// has been requested, Current whether its copy has been compared with a replica in this session, and Lacking whether the silo's
// build does not declare it.

// Holdable is the handle of a variable, a [Range], a dataflow.View or a dataflow.Group.
type Holdable interface{ ID() grains.ID }

// Hold makes the node keep variables and views up to date, and in its store, until Release. It returns when the node has a copy
// of each. It does not wait for a silo to refresh existing copies, however old they are; see CatchUp. A node may hold 16,384
// variables. At that limit it evicts variables that were only read.
//
// The copies of the variables survive a crash from then on, unless [Status.Storage] reports a failure. That may cost one sync of
// the store, so pass many variables to one call. If ctx ends during that sync, Hold returns ctx's error, but the node still holds
// the variables.
//
// The error is an ErrNotHeld if a copy is missing and the node is offline; the copy is fetched when the node next connects. It is
// a grains.ErrDenied if the silo's rules or hooks deny access now: an earlier denial does not count. It is ErrDropped if the
// silos no longer declare a variable. A view of [Node.Local] cannot be held: hold its variables.
func (n *Node) Hold(ctx context.Context, handles ...Holdable) error {
	if err := n.hold(ctx, handles); err != nil || !n.writer.needsSync() {
		return err
	}
	if err := n.writer.sync(ctx); n.writer.lastError() == nil { // Otherwise the status reports the failure.
		return err
	}

	return nil
}

// hold is Hold without the wait for the store.
func (n *Node) hold(ctx context.Context, handles []Holdable) error {
	// Request all variables and ranges first, so that they are fetched together, or when the node next connects. Then wait for
	// each in turn.
	var firstErr error
	var lastFetch uint64
	n.step(func(m *device.Machine) {
		lastFetch = m.LastFetch()
		for _, h := range handles {
			r, isRange := h.(keyRange)
			if isRange && !n.closed {
				r.request(m)
			}

			if isRange || n.closed || n.isView(h.ID()) {
				continue
			}

			if _, err := m.Read(h.ID()); !isDroppedOrDeleted(err) { // dropped and deleted variables are requested below, if the node is online
				_ = m.Hold(h.ID()) // the loop below gets the same error
			}
		}
	})

	for _, h := range handles {
		var err error
		r, isRange := h.(keyRange)
		switch id := h.ID(); {
		case isRange:
			err = r.hold(ctx, n, false, lastFetch)
		case isLocal(h):
			err = errHoldsLocal(h)
		case n.isView(id):
			_, err = (*engine)(n).Follow(ctx, id.Kind())
		case !errors.Is(firstErr, ErrOffline): // after an ErrOffline, do not wait for a silo again for each variable
			err = wrapErr(id, n.whenHeldAfter(ctx, id, lastFetch, func() error {
				_, err := n.machine.Read(id)
				if err == nil {
					err = n.machine.Hold(id) // whenHeldAfter only caches a dropped or deleted variable (Machine.Borrow), so it could be evicted
					n.applyEffects()
				}

				return err
			}))
		}

		if firstErr == nil {
			firstErr = err
		}
	}

	return firstErr
}

// Create is Hold for variables whose keys are new, and for a [Range] that has no keys yet. They start out empty, so they can be
// read at once, also offline. Unlike Hold, Create does not wait for the store: they survive a crash from their first change on.
// Choose a key that nobody else can have, such as a random one. If the variable does exist, nothing is overwritten: the node
// shows the existing contents when it next connects.
//
// Permission to read a new variable may come with its first change, or with that change's group. Until the silos have answered
// that change, their denial of the variable is ignored.
func (n *Node) Create(ctx context.Context, handles ...Holdable) error {
	for _, h := range handles {
		if r, isRange := h.(keyRange); isRange {
			if err := r.hold(ctx, n, true, 0); err != nil {
				return err
			}
			continue
		}

		n.step(func(m *device.Machine) {
			if _, err := m.Read(h.ID()); !n.closed && !isWithheld(err) {
				_ = m.Create(h.ID()) // n.hold below gets the same error
			}
		})
	}

	return n.hold(ctx, handles) // The first change makes them durable.
}

// needsFetch reports whether err may go away if the variable is fetched.
func needsFetch(err error) bool { return errors.Is(err, ErrNotHeld) || isWithheld(err) }

// isWithheld reports whether err means that a silo has refused to send a variable. An online node requests it again at the next
// use.
func isWithheld(err error) bool { return errors.Is(err, wire.ErrDenied) || isDroppedOrDeleted(err) }

// isDroppedOrDeleted reports whether err means that the silos no longer have a variable.
func isDroppedOrDeleted(err error) bool {
	return errors.Is(err, ErrDropped) || errors.Is(err, wire.ErrDeleted)
}

// CatchUp waits until each variable that the node holds shows what the replica that serves it had when the node connected, or
// newer. Changes arrive automatically, so only a program that reads once after Open requires it. It does not wait for views that
// a silo computes. While the silo cannot reach any replica of a variable, CatchUp waits until ctx ends.
//
// The error is an ErrOffline if the node is offline and cannot connect now, or loses its session meanwhile. The copies stay
// readable. The error is a grains.ErrNoSuchKind if the silo's build lacks a variable, as in a rolling upgrade. All other
// variables have caught up then.
func (n *Node) CatchUp(ctx context.Context) error {
	if err := n.ensureOnline(ctx); err != nil {
		return err
	}

	// First wait until the silo has listed the keys of all held ranges. listed contains their variables, including those that
	// have no copy yet. undeclared is a range whose family the silo's build does not declare.
	var listing bool
	var listed []wire.ID
	var undeclared wire.ID
	err := n.await(ctx, func(m *device.Machine) bool {
		listing, listed, undeclared = m.Listing()
		return !listing || n.connections[device.Silo] == nil
	})

	if listing {
		return cmp.Or(err, ErrOffline)
	}

	for _, id := range append(listed, n.Held()...) {
		isCurrent, isUndeclared := false, false
		err := n.await(ctx, func(m *device.Machine) bool {
			isCurrent, isUndeclared = !m.Asked(id) || m.Current(id), m.Lacking(id)
			return isCurrent || isUndeclared || n.connections[device.Silo] == nil
		})

		switch {
		case err != nil:
			return wrapErr(id, err)
		case !isCurrent && !isUndeclared:
			return wrapErr(id, ErrOffline)
		case !isCurrent && id.Kind() != record.Name: // record.Name is the internal family of processes, not one of the application's
			undeclared = id
		}
	}

	if undeclared.IsZero() {
		return nil
	}

	return wrapErr(undeclared, fmt.Errorf("the silo's build does not declare it: %w", wire.ErrNoSuchKind))
}

func (n *Node) isView(id wire.ID) bool {
	k := n.kinds[id.Kind()]
	_, group := wire.SplitGroup(id.Kind())
	return group != nil || k.Variable() == nil && k.Node() != nil
}

// Release deletes the node's copies of variables and views, and ends their watches. Pending changes are still pushed. A variable
// in a [Range] that is held stays until the range is released. A variable also stays, as if it were only read, if the node has
// removed an element that a friend has added, and the silos lack that addition. The node must see the addition arrive at the
// silos, so that it can remove it there too.
func (n *Node) Release(handles ...Holdable) {
	for _, h := range handles {
		r, isRange := h.(keyRange)
		switch id := h.ID(); {
		case isRange:
			r.release(n)
		case isLocal(h): // a local view has no copy. The next case would release the silos' view of the same name
		case n.isView(id):
			n.viewCopies.Release(id.Kind())
		default:
			n.step(func(m *device.Machine) { m.Release(id) })
		}
	}
}

// Undeclared describes the stored data of a variable that the node's build does not declare. Its fields are Variable; Bytes, the
// size of the stored copy; and Changes, the number of pending changes. It is a Holdable, so Release deletes the copy.
type Undeclared = device.Undeclared

// Undeclared returns the variables that are not among Config.Grains, but for which an earlier build has left data in the store or
// peers have forwarded changes. The copies are kept as they are, for a build that declares the variables again. The changes are
// pushed.
//
// Flush does not wait for the changes that peers have forwarded, if the silos cannot accept them yet.
func (n *Node) Undeclared() []Undeclared {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.machine.Undeclared()
}

// Held returns the variables that the node can show, sorted. These include the variables that its processes have read.
func (n *Node) Held() []grains.ID {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.machine.Held("")
}

const (
	// peerTimeout is how long to wait for a peer to send a variable while no silo is connected.
	peerTimeout = time.Second
	// postponedTimeout is how long to wait for a variable that the silo cannot serve at the moment.
	postponedTimeout = 5 * time.Second
)

// ifHeld is whenHeld without fetching.
func (n *Node) ifHeld(_ context.Context, id wire.ID, use func() error) error {
	n.mu.Lock()
	defer n.mu.Unlock()

	if n.closed {
		return ErrClosed
	}

	// Use marks the variable as recently used, and reports whether that must be stored. Unlisted reports whether the key is in a
	// held range, and no silo can be asked about it now. If the node knows all keys of that range, and this key is not among
	// them, Presume gives the variable an empty copy. So a new key of a range works offline.
	if n.machine.Use(id) || n.machine.Unlisted(id) && n.machine.Presume(id) {
		n.applyEffects()
	}

	return use()
}

// whenHeld calls use under mu. If that fails because a variable is not held, it fetches the variable and calls use again.
func (n *Node) whenHeld(ctx context.Context, id wire.ID, use func() error) error {
	return n.whenHeldAfter(ctx, id, math.MaxUint64, use)
}

// whenHeldAfter is whenHeld for a caller that may have requested the variable already. The state machine numbers its fetches, and
// lastFetch is the number of the last one before that request. A silo's denial of a fetch up to that number is ignored as
// outdated.
func (n *Node) whenHeldAfter(ctx context.Context, id wire.ID, lastFetch uint64, use func() error) error {
	err := n.ifHeld(ctx, id, use)
	if !needsFetch(err) {
		return err
	}

	n.mu.Lock()
	lastFetch = min(lastFetch, n.machine.LastFetch())
	isFinal := isWithheld(err) && !n.machine.Asked(id) // The state machine asks again after a denial that may be outdated.
	n.mu.Unlock()

	connectErr := n.ensureOnline(ctx)
	if connectErr != nil && isFinal {
		return err
	}
	defer n.keepWhileAwaited(id)()

	if err := n.fetch(ctx, id, lastFetch, connectErr); err != nil {
		if _, isNotHeld := err.(*notHeldError); isNotHeld {
			return fmt.Errorf("%w. If the variable is new, call Create first", err)
		}
		return err
	}

	return n.ifHeld(ctx, id, use)
}

// keepWhileAwaited keeps a variable from being evicted, until done is called.
func (n *Node) keepWhileAwaited(id wire.ID) (done func()) {
	add := func(delta int) {
		n.mu.Lock()
		defer n.mu.Unlock()

		n.waiterCounts[id] += delta
		if n.waiterCounts[id] == 0 {
			delete(n.waiterCounts, id)
		}
	}

	add(1)
	return func() { add(-1) }
}

// inUse reports whether a caller, a view or a process needs a variable. The caller holds mu.
func (n *Node) inUse(id wire.ID) bool {
	d := n.derived.Load()
	return n.waiterCounts[id] > 0 || d != nil && d.Needs(id)
}

// fetch requests a variable, and waits as long as a silo or a peer may still send it: without a limit while the silo is serving
// it, for postponedTimeout if the silo cannot serve it at the moment, and for peerTimeout if there are peers. connectErr is the
// reason why the caller could not reach a silo, or nil. A denial counts only if it answers a fetch that was sent after lastFetch.
func (n *Node) fetch(ctx context.Context, id wire.ID, lastFetch uint64, connectErr error) (err error) {
	n.step(func(m *device.Machine) { err = m.Borrow(id) })
	if err != nil {
		return err
	}

	// wait returns when the read has a result other than ErrNotHeld, the variable is released, mayArrive returns false, or
	// timeout has passed. A timeout of 0 means no limit. So once one call of wait has seen the copy arrive, the later calls
	// return immediately.
	wait := func(timeout time.Duration, mayArrive func(*device.Machine) bool) {
		waitCtx := ctx
		if timeout > 0 {
			var cancel context.CancelFunc
			waitCtx, cancel = context.WithTimeout(ctx, timeout)
			defer cancel()
		}

		_ = n.await(waitCtx, func(m *device.Machine) bool { // the outcome is in err
			if m.FetchAgain(id, lastFetch) {
				n.applyEffects()
			}
			_, err = m.Read(id)
			return !errors.Is(err, ErrNotHeld) || !m.Asked(id) || !mayArrive(m)
		})
	}

	online := func(*device.Machine) bool { return n.connections[device.Silo] != nil }
	wait(0, func(m *device.Machine) bool { return online(m) && !m.Postponed(id) })
	wait(postponedTimeout, online)
	wait(peerTimeout, func(m *device.Machine) bool { return m.Peers() > 0 })

	if !errors.Is(err, ErrNotHeld) {
		return err
	}

	switch {
	case n.lifetime.Err() != nil:
		return ErrClosed
	case ctx.Err() != nil:
		return fmt.Errorf("%w: %w", ctx.Err(), err)
	case connectErr == nil:
		connectErr = n.Status().Offline
	}

	if connectErr != nil {
		return &notHeldError{err, connectErr}
	}

	return err
}

// notHeldError combines an ErrNotHeld with the reason why no silo can send the copy.
type notHeldError struct{ missing, offline error }

// Error leaves out the suffix of the offline error's text, which says that a request was not executed.
func (e *notHeldError) Error() string {
	return fmt.Sprintf("%v, and cannot fetch one: %s", e.missing, wire.WithoutFate(e.offline.Error()))
}
func (e *notHeldError) Unwrap() []error { return []error{e.missing, e.offline} }

// refreshCopies makes the node show what it has just written at a silo, through Atomic or mutateAtSilo. It has the state machine
// compare the copies of those variables with a replica, and waits for at most connectTimeout. Unlike CatchUp, it returns no
// error, because the write has succeeded.
func (n *Node) refreshCopies(ctx context.Context, ids ...wire.ID) {
	n.step(func(m *device.Machine) {
		for _, id := range ids {
			m.Refresh(id)
		}
	})

	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()

	for _, id := range ids {
		_ = n.await(ctx, func(m *device.Machine) bool {
			return !m.Asked(id) || m.Current(id) || n.connections[device.Silo] == nil
		})
	}
}
