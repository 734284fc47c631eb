package edge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Status is the state of a node, for display in a user interface.
type Status struct {
	// Offline is why the node has no session with a silo; nil if it has one. It is an ErrOffline, and may be a
	// *SessionRefused or a *Mismatch.
	Offline error
	// Peers is how many other devices are connected, including those of friends.
	Peers int
	// Pending is how many changes have yet to be answered by the silos, and Refused how many are in Node.Refused.
	Pending, Refused int
	// Waits explains why a connected silo does not accept a change, or does not send a variable; it is "" if nothing is wrong. It
	// names one variable. Node.Pending has the reason for each change. While the node is offline, Waits explains why a peer's
	// updates are not shown.
	Waits string
	// Undeclared is how many variables are in Node.Undeclared.
	Undeclared int
	// Leftovers is how many entries are in Node.Leftovers.
	Leftovers int
	// Storage is why copies cannot be stored now, an ErrFull for example. They are kept in memory meanwhile.
	Storage error
}

// Online reports whether the node has a session with a silo.
func (s Status) Online() bool { return s.Offline == nil }

// statusVersions numbers the statuses that a node has returned. The number rises whenever a status differs from the previous one.
type statusVersions struct {
	mu      sync.Mutex // held while a status is read, so that versions are in order; taken before Node.mu
	text    string     // the latest status, as text
	version uint64
}

// Status returns the node's current status.
func (n *Node) Status() Status {
	status, _ := n.versionedStatus()
	return status
}

// versionedStatus returns the current status and its version.
func (n *Node) versionedStatus() (Status, uint64) {
	versions := &n.statusVersions
	versions.mu.Lock()
	defer versions.mu.Unlock()

	status := n.readStatus()
	if text := fmt.Sprint(status); text != versions.text {
		versions.text = text
		versions.version++
	}

	return status, versions.version
}

// readStatus collects the status from the parts of the node.
func (n *Node) readStatus() Status {
	s := Status{Offline: errNoSync, Storage: n.writer.lastError()}
	if n.link != nil {
		_, s.Offline = n.link.State()
		if s.Offline != nil && !errors.Is(s.Offline, ErrOffline) {
			s.Offline = &linkError{s.Offline}
		}
	}

	n.mu.Lock()
	defer n.mu.Unlock()

	s.Peers = n.machine.Peers()
	s.Pending = n.machine.Count()
	s.Refused = n.machine.CountRefused()
	s.Waits = n.machine.Why() // the reason why changes or updates are delayed, or ""
	s.Undeclared = n.machine.CountUndeclared()
	s.Leftovers = len(n.machine.Leftovers())

	if n.friends != nil {
		s.Peers, s.Waits = s.Peers+len(n.friends.Connected()), cmp.Or(s.Waits, n.friends.Why())
	}

	return s
}

// Watch yields the status, and yields it again whenever it changes, until ctx ends or the node is closed.
//
// It skips a status that has changed again by the time it is read. If Status has returned the skipped one, Watch yields
// even if the status has changed back. So a program that calls Status after each yield never keeps a stale value.
func (n *Node) Watch(ctx context.Context) iter.Seq[Status] {
	return func(yield func(Status) bool) {
		var yielded uint64 // the version of the last status that was yielded
		for {
			n.mu.Lock()
			event := n.nextEvent()
			n.mu.Unlock()

			status, version := n.versionedStatus()
			if version != yielded {
				yielded = version
				if !yield(status) {
					return
				}
			}

			if n.wait(ctx, event) != nil {
				return
			}
		}
	}
}

// Pending describes the changes of one variable that the silos have yet to answer. Its fields are Variable; Own, the number of
// changes of this device; Others, the number of changes of peers and friends; and Waits, which explains why a connected silo does
// not accept them.
type Pending = device.Pending

// Pending returns the changes that the silos have yet to answer, by variable. They are lost if the store is lost.
func (n *Node) Pending() []Pending {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.machine.Pending()
}

// Flush waits until the silos have applied or refused all changes that were made before it. It waits while the node is offline,
// until ctx ends. Its error then explains what the changes are waiting for. It does not wait for changes of peers to a variable
// that this build and some silos lack.
//
// When Flush returns, the changes are on the disks of a majority of the silos. Replicas show them a moment later, as after a
// transaction. Reads at the node's own silo wait for that.
func (n *Node) Flush(ctx context.Context) error { return n.flush(ctx, wire.ID{}, false) }

// flush is Flush for one variable, or for all variables if id is zero. If whileOnline is set, it gives up when the session ends.
func (n *Node) flush(ctx context.Context, id wire.ID, whileOnline bool) error {
	// Hurry pushes the changes made so far without delay, and returns the number of the last one. Waits reports whether any change
	// up to that number is still pending, so later changes do not prolong the wait.
	var ordinal uint64
	n.step(func(m *device.Machine) { ordinal = m.Hurry() })
	isPending := false
	err := n.await(ctx, func(m *device.Machine) bool {
		isPending = m.Waits(id, ordinal)
		return !isPending || whileOnline && n.connections[device.Silo] == nil
	})

	switch offline := n.Status().Offline; {
	case !isPending:
		return nil
	case err == nil: // the session has ended, and whileOnline is set
		return ErrOffline
	case offline != nil && !errors.Is(err, ErrClosed):
		return fmt.Errorf("changes wait for the silos: %w: %w", err, offline)
	}

	for _, p := range n.Pending() {
		if p.Waits != "" {
			return fmt.Errorf("changes of %v wait for the silos (%s): %w", p.Variable, p.Waits, err)
		}
	}

	if reason := n.Status().Waits; reason != "" { // a group may make them wait for another variable
		return fmt.Errorf("changes wait for the silos (%s): %w", reason, err)
	}

	return fmt.Errorf("changes wait for the silos: %w", err)
}

type caller = wire.AtCaller

// Session is a node that was online a moment ago. It is a grains.Caller, so it can call grains and begin transactions. These
// operations fail with ErrOffline while the node is offline, and work again once it has reconnected. Outside transactions, its
// variables are those of its node.
type Session struct{ caller }

// Online returns a Session if the node is connected to a silo, or can connect now. Otherwise the error is an ErrOffline, and
// may be a *SessionRefused or a *Mismatch.
//
// Calls do not wait for the node's changes; see Flush.
//
// Writes made by grains become visible on the node a moment later. A call that finds the node offline waits three seconds for a
// silo. A transaction waits for the pending changes of each variable that its atomic block uses. When it returns, the node shows
// what the atomic block has written.
func (n *Node) Online(ctx context.Context) (*Session, error) {
	if err := n.ensureOnline(ctx); err != nil {
		return nil, err
	}
	return &Session{wire.NewCaller((*engine)(n))}, nil
}
