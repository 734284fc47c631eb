package edge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Status is what a page shows of its node.
type Status struct {
	// Offline is why the node has no session with a silo; nil if it has one. It is an ErrOffline, and may be a
	// *SessionRefused or a *Mismatch.
	Offline error
	// Peers is how many other devices are connected, those of friends too.
	Peers int
	// Pending is how many changes wait for the silos, and Refused how many are in Node.Refused.
	Pending, Refused int
	// Waits says why a silo that is connected does not take a change, or does not send a variable; "" if nothing is wrong.
	// It names one variable. Node.Pending has the reason for each change. Offline, it says why a peer's news is not shown.
	Waits string
	// Undeclared is how many variables are in Node.Undeclared.
	Undeclared int
	// Leftovers is how many are in Node.Leftovers.
	Leftovers int
	// Storage is why copies cannot be stored now, an ErrFull for example. They are kept in memory meanwhile.
	Storage error
}

// Online says whether the node has a session with a silo.
func (s Status) Online() bool { return s.Offline == nil }

// Status returns the node's status now.
func (n *Node) Status() Status {
	s := Status{Offline: errNoSync, Storage: n.writer.failed()}
	if n.link != nil {
		_, s.Offline = n.link.State()
		if s.Offline != nil && !errors.Is(s.Offline, ErrOffline) {
			s.Offline = &refusedLink{s.Offline}
		}
	}

	n.mu.Lock()
	defer n.mu.Unlock()

	s.Peers = n.machine.Peers()
	s.Pending = n.machine.Count()
	s.Refused = n.machine.CountRefused()
	s.Waits = n.machine.Why()
	s.Undeclared = n.machine.CountUndeclared()
	s.Leftovers = len(n.machine.Leftovers())

	if n.friends != nil {
		s.Peers, s.Waits = s.Peers+len(n.friends.Connected()), cmp.Or(s.Waits, n.friends.Why())
	}

	return s
}

// Watch yields the status, and again whenever it has changed, until ctx ends or the node is closed.
func (n *Node) Watch(ctx context.Context) iter.Seq[Status] {
	return func(yield func(Status) bool) {
		for last := ""; ; {
			n.mu.Lock()
			moved := n.nextEvent()
			n.mu.Unlock()

			s := n.Status()
			if text := fmt.Sprint(s); text != last {
				last = text
				if !yield(s) {
					return
				}
			}

			if n.wait(ctx, moved) != nil {
				return
			}
		}
	}
}

// Pending is the changes of one variable that wait for the silos. Its fields are Variable; Own and Others, which count the
// changes of this device and of peers and friends; and Waits, which says why a silo that is connected does not take them.
type Pending = device.Pending

// Pending returns what waits for the silos, by variable. It is lost if the store is.
func (n *Node) Pending() []Pending {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.machine.Pending()
}

// Flush waits until the silos have applied or refused all changes that were made before it. It waits while the node is offline,
// until ctx ends. Its error then says what they wait for. It does not wait for changes of peers to a variable that this build
// and some silos lack.
//
// The changes are on the disks of a majority then. Replicas show them a moment later, as after an atomic block. Reads at the
// node's own silo wait for that.
func (n *Node) Flush(ctx context.Context) error { return n.flush(ctx, wire.ID{}, false) }

// flush is Flush for one variable, or for all if that is zero. With whileOnline it gives up when the session ends.
func (n *Node) flush(ctx context.Context, id wire.ID, whileOnline bool) error {
	// mark stands for the changes so far, so later changes do not prolong the wait.
	var mark uint64
	n.step(func(m *device.Machine) { mark = m.Hurry() })
	waits := false
	err := n.await(ctx, func(m *device.Machine) bool {
		waits = m.Waits(id, mark)
		return !waits || whileOnline && n.lines[device.Silo] == nil
	})

	switch offline := n.Status().Offline; {
	case !waits:
		return nil
	case err == nil: // whileOnline has ended the wait
		return ErrOffline
	case offline != nil && !errors.Is(err, ErrClosed):
		return fmt.Errorf("changes wait for the silos: %w: %w", err, offline)
	}

	for _, p := range n.Pending() {
		if p.Waits != "" {
			return fmt.Errorf("changes of %v wait for the silos (%s): %w", p.Variable, p.Waits, err)
		}
	}

	if why := n.Status().Waits; why != "" { // a group may keep them behind another variable
		return fmt.Errorf("changes wait for the silos (%s): %w", why, err)
	}

	return fmt.Errorf("changes wait for the silos: %w", err)
}

type caller = wire.AtCaller

// Session is a node that was online a moment ago. It is a grains.Caller: grains can be called on it, and atomic blocks begun.
// These fail with ErrOffline while the node has no silo, and work again when it has one. Outside of blocks, its variables are
// those of its node.
type Session struct{ caller }

// Online returns a Session if the node is connected to a silo, or can connect now. Otherwise the error is an ErrOffline, and
// may be a *SessionRefused or a *Mismatch.
//
// Calls do not wait for the node's changes; see Flush.
//
// What grains write shows on the node a moment later. A call that finds the node offline waits three seconds for a silo. An
// atomic block waits for the pending changes of each variable that its function uses. When it returns, the node shows what that
// function has written.
func (n *Node) Online(ctx context.Context) (*Session, error) {
	if err := n.contact(ctx); err != nil {
		return nil, err
	}
	return &Session{wire.NewCaller((*engine)(n))}, nil
}
