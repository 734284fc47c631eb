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

// A node holds a variable because of Hold or Create, or because the application has used it. Reads and writes go through
// whenHeld: it tries the machine, and if the copy is missing it connects, waits for the silo or a peer to send it (obtain),
// and tries once more. The machine decides what to fetch and to release. Ranges are in range.go, and package mirror keeps
// the copies of views.

// Holdable is the handle of a variable, a [Range], a dataflow.View or a dataflow.Group.
type Holdable interface{ ID() grains.ID }

// Hold has the node keep variables and views up to date, and in its store, until Release. It returns when the node has a copy
// of each, and asks no silo for those that it has, however old they are; see CatchUp. A node may hold 16,384 variables. It
// makes room by releasing those that were only read.
//
// The copies of the variables survive a crash from then on, unless [Status.Storage] says otherwise. That may cost one sync of
// the store, so pass many variables to one call. If ctx ends during that sync, Hold returns its error, and the node holds them.
//
// The error is an ErrNotHeld if a copy is missing and the node is offline; it is fetched at the next contact. It is a
// grains.ErrDenied if the silo's rules or hooks refuse it now: an earlier refusal does not count. It is ErrDropped if the silos no
// longer declare a variable. A view of [Node.Local] cannot be held: hold its variables.
func (n *Node) Hold(ctx context.Context, all ...Holdable) error {
	if err := n.hold(ctx, all); err != nil || !n.writer.needsSync() {
		return err
	}
	if err := n.writer.sync(ctx); n.writer.failed() == nil { // Otherwise the status reports the failure.
		return err
	}

	return nil
}

// hold is Hold without the wait for the store.
func (n *Node) hold(ctx context.Context, all []Holdable) error {
	// Ask for all variables and ranges first, so that they are fetched together, or at the next contact. Then wait for each in turn.
	var first error
	var lastFetch uint64
	n.step(func(m *device.Machine) {
		lastFetch = m.LastFetch()
		for _, h := range all {
			r, ranges := h.(keyRange)
			if ranges && !n.closed {
				r.ask(m)
			}

			if ranges || n.closed || n.isView(h.ID()) {
				continue
			}

			if _, err := m.Read(h.ID()); !gone(err) { // those are asked for below, if the node is online
				_ = m.Hold(h.ID()) // its error comes again below
			}
		}
	})

	for _, h := range all {
		var err error
		r, ranges := h.(keyRange)
		switch id := h.ID(); {
		case ranges:
			err = r.hold(ctx, n, false, lastFetch)
		case isLocal(h):
			err = errHoldsLocal(h)
		case n.isView(id):
			_, err = (*engine)(n).Follow(ctx, id.Kind())
		case !errors.Is(first, ErrOffline): // after that, do not wait for a silo again for each variable
			err = named(id, n.whenHeldAfter(ctx, id, lastFetch, func() error {
				_, err := n.machine.Read(id)
				if err == nil {
					err = n.machine.Hold(id) // whenHeldAfter has only borrowed a variable that was gone
					n.applyEffects()
				}

				return err
			}))
		}

		if first == nil {
			first = err
		}
	}

	return first
}

// Create is Hold for variables whose keys are new, and for a [Range] that has no keys yet. They begin empty, so they can be read
// at once, also offline. Unlike Hold, Create does not wait for the store: they survive a crash from their first change on.
// Choose a key that nobody else can have, such as a random one. If it does exist, nothing is overwritten: the node shows the
// rest at its next contact.
//
// The right to read a new variable may come with its first change, or with that change's group. Until the silos have answered that
// change, their refusal to send the variable does not count.
func (n *Node) Create(ctx context.Context, all ...Holdable) error {
	for _, h := range all {
		if r, ranges := h.(keyRange); ranges {
			if err := r.hold(ctx, n, true, 0); err != nil {
				return err
			}
			continue
		}

		n.step(func(m *device.Machine) {
			if _, err := m.Read(h.ID()); !n.closed && !withheld(err) {
				_ = m.Create(h.ID()) // its error comes again below
			}
		})
	}

	return n.hold(ctx, all) // The first change makes them durable.
}

// missing says that err may go away if the variable is fetched.
func missing(err error) bool { return errors.Is(err, ErrNotHeld) || withheld(err) }

// withheld says that a silo has refused to send a variable. An online node asks again at the next use.
func withheld(err error) bool { return errors.Is(err, wire.ErrDenied) || gone(err) }

// gone says that the silos no longer have a variable.
func gone(err error) bool { return errors.Is(err, ErrDropped) || errors.Is(err, wire.ErrDeleted) }

// CatchUp waits until each variable that the node holds shows what its silo's replica had when the node connected, or newer.
// Changes arrive by themselves, so only a program that reads once after Open requires it. It does not wait for views that a
// silo computes. While the silo reaches no replica of a variable, it waits until ctx ends.
//
// The error is an ErrOffline if the node has no silo and cannot connect now, or loses it meanwhile. The copies stay readable.
// It is a grains.ErrNoSuchKind if the silo's build lacks a variable, as in a rolling upgrade. All others have caught up then.
func (n *Node) CatchUp(ctx context.Context) error {
	if err := n.contact(ctx); err != nil {
		return err
	}

	// First wait until the silo has listed the keys of all held ranges. listed has their variables, also those without a
	// copy yet. lacking is a range whose family the silo's build does not declare.
	var listing bool
	var listed []wire.ID
	var lacking wire.ID
	err := n.await(ctx, func(m *device.Machine) bool {
		listing, listed, lacking = m.Listing()
		return !listing || n.lines[device.Silo] == nil
	})

	if listing {
		return cmp.Or(err, ErrOffline)
	}

	for _, id := range append(listed, n.Held()...) {
		current, lacks := false, false
		err := n.await(ctx, func(m *device.Machine) bool {
			current, lacks = !m.Asked(id) || m.Current(id), m.Lacking(id)
			return current || lacks || n.lines[device.Silo] == nil
		})

		switch {
		case err != nil:
			return named(id, err)
		case !current && !lacks:
			return named(id, ErrOffline)
		case !current && id.Kind() != record.Name: // that is the hidden family of processes, not the application's
			lacking = id
		}
	}

	if lacking.IsZero() {
		return nil
	}

	return named(lacking, fmt.Errorf("the silo's build does not declare it: %w", wire.ErrNoSuchKind))
}

func (n *Node) isView(id wire.ID) bool {
	k := n.kinds[id.Kind()]
	_, group := wire.SplitGroup(id.Kind())
	return group != nil || k.Variable() == nil && k.Node() != nil
}

// Release deletes the node's copies of variables and views, and ends their watches. Changes that wait are still handed in.
// A variable in a [Range] that is held stays until the range is released. A variable also stays, as if it were only read, if the
// node has removed a friend's addition that the silos lack. The node must see that addition arrive, to remove it there too.
func (n *Node) Release(all ...Holdable) {
	for _, h := range all {
		r, ranges := h.(keyRange)
		switch id := h.ID(); {
		case ranges:
			r.release(n)
		case isLocal(h): // a local view has no copy. The next case would release the silos' view of the same name
		case n.isView(id):
			n.copies.Release(id.Kind())
		default:
			n.step(func(m *device.Machine) { m.Release(id) })
		}
	}
}

// Undeclared is what the store has of a variable that the node's build does not declare. Its fields are Variable; Bytes, the
// size of the stored copy; and Changes, which counts those that wait for the silos. It is a Holdable, so Release deletes the copy.
type Undeclared = device.Undeclared

// Undeclared returns what an earlier build has left in the store, and what peers pass on, of variables that are not among
// Config.Grains. The copies are kept as they are, for a build that declares them again. The changes are handed in.
//
// Flush does not wait for the changes that peers have passed on, if the silos cannot take them yet.
func (n *Node) Undeclared() []Undeclared {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.machine.Undeclared()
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

// ifHeld is whenHeld without fetching.
func (n *Node) ifHeld(_ context.Context, id wire.ID, use func() error) error {
	n.mu.Lock()
	defer n.mu.Unlock()

	if n.closed {
		return ErrClosed
	}

	// Use marks the variable as recently used, and says whether that must be stored. Unlisted says that the key is in a
	// held range, and that no silo can be asked about it now. If the node knows all keys of that range, and this is none
	// of them, Presume gives the variable an empty copy. So a new key of a range works offline.
	if n.machine.Use(id) || n.machine.Unlisted(id) && n.machine.Presume(id) {
		n.applyEffects()
	}

	return use()
}

// whenHeld calls use under mu. If that fails because a variable is not held, it fetches the variable and calls use again.
func (n *Node) whenHeld(ctx context.Context, id wire.ID, use func() error) error {
	return n.whenHeldAfter(ctx, id, math.MaxUint64, use)
}

// whenHeldAfter is whenHeld for a request that may have begun earlier, when the machine's LastFetch was lastFetch.
func (n *Node) whenHeldAfter(ctx context.Context, id wire.ID, lastFetch uint64, use func() error) error {
	err := n.ifHeld(ctx, id, use)
	if !missing(err) {
		return err
	}

	n.mu.Lock()
	lastFetch = min(lastFetch, n.machine.LastFetch())
	final := withheld(err) && !n.machine.Asked(id) // The machine asks again after a refusal that may be outdated.
	n.mu.Unlock()

	offline := n.contact(ctx)
	if offline != nil && final {
		return err
	}
	defer n.keepWhileAwaited(id)()

	if err := n.obtain(ctx, id, lastFetch, offline); err != nil {
		if _, unfetched := err.(*notHeld); unfetched {
			return fmt.Errorf("%w. If the variable is new, call Create first", err)
		}
		return err
	}

	return n.ifHeld(ctx, id, use)
}

// keepWhileAwaited keeps a variable from being released to make room, until done is called.
func (n *Node) keepWhileAwaited(id wire.ID) (done func()) {
	add := func(callers int) {
		n.mu.Lock()
		defer n.mu.Unlock()

		n.awaited[id] += callers
		if n.awaited[id] == 0 {
			delete(n.awaited, id)
		}
	}

	add(1)
	return func() { add(-1) }
}

// inUse says whether a caller, a view or a process needs a variable. The caller holds mu.
func (n *Node) inUse(id wire.ID) bool {
	d := n.derived.Load()
	return n.awaited[id] > 0 || d != nil && d.Needs(id)
}

// obtain asks for a variable, and waits while somebody may send it: without a limit while the silo is serving it, for
// postponedTime if the silo has postponed it, and for peerTime if there are peers. offline is why the caller has reached no
// silo, or nil. A refusal counts only if it answers a fetch after lastFetch.
func (n *Node) obtain(ctx context.Context, id wire.ID, lastFetch uint64, offline error) (err error) {
	n.step(func(m *device.Machine) { err = m.Borrow(id) })
	if err != nil {
		return err
	}

	// wait returns when the read has a result other than ErrNotHeld, the variable is released, hope fails, or limit has
	// passed. A limit of 0 is none. So after one wait has brought the copy, the others return at once.
	wait := func(limit time.Duration, hope func(*device.Machine) bool) {
		bounded := ctx
		if limit > 0 {
			var cancel context.CancelFunc
			bounded, cancel = context.WithTimeout(ctx, limit)
			defer cancel()
		}

		_ = n.await(bounded, func(m *device.Machine) bool { // err says what is missing
			if m.FetchAgain(id, lastFetch) {
				n.applyEffects()
			}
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

// Error leaves out the end of offline's text, which says that a request was not executed.
func (e *notHeld) Error() string {
	return fmt.Sprintf("%v, and cannot fetch one: %s", e.missing, wire.WithoutFate(e.offline.Error()))
}
func (e *notHeld) Unwrap() []error { return []error{e.missing, e.offline} }

// catchUp makes the node show what it has just written at a silo, by Atomic or mutateAtSilo. It has its copies of those
// variables compared with a replica, and waits for contactTime at most. Unlike CatchUp it reports no error: the write has
// succeeded.
func (n *Node) catchUp(ctx context.Context, all ...wire.ID) {
	n.step(func(m *device.Machine) {
		for _, id := range all {
			m.Refresh(id)
		}
	})

	ctx, cancel := context.WithTimeout(ctx, contactTime)
	defer cancel()

	for _, id := range all {
		_ = n.await(ctx, func(m *device.Machine) bool { return !m.Asked(id) || m.Current(id) || n.lines[device.Silo] == nil })
	}
}
