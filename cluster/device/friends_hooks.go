package device

import (
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// friendly is all that a Machine knows of Friends. So a page that never calls NewFriends links none of it.
type friendly interface {
	load(key string, value []byte) error
	// step comes first in each Take, and idle is a part of Idle.
	step()
	idle() bool

	// heard comes before the machine takes a message of the silo.
	heard(Message)
	// fromPeer calls that of the machine, now or later.
	fromPeer(*peer, Message) error
	// unstated says that a peer's base waits for its statement. moveWith takes the statements that fit the peer's cut, and says
	// true, unless a base would still wait then.
	unstated(*peer, arrival) bool
	moveWith(*peer) bool
	// baseMoved follows a delta that was news to a base.
	baseMoved(v *variable, delta []byte)
	logged(*variable, *entry)
	unlogged(*variable, *entry)
	baseDropped(*variable)
	startedOver()

	// holdsBase says that what the silo has sent of a variable waits for a statement.
	holdsBase(*variable) bool
	// lags says that such a variable keeps the bases from moving to the silo's cut, and moved follows when they do.
	lags(*variable) bool
	moved()
	// holdsUp says that an entry must not be handed in before a friend's change.
	holdsUp(*entry) bool
	// forSilo returns an operation of a log as it is handed in.
	forSilo(v *variable, op []byte) []byte
	// ties says that a log must not go to peers, which would hand it in without the friend's change that it has observed.
	ties(*variable) bool
	// fate says what the statement of its variable knows of a change of this principal.
	fate(*commit.Change) (counted, refused bool)
	// carries says that a friend's change waits which came before a mark.
	carries(mark uint64) bool
	// owesRemoval says that a change of this store may miss, or has missed, a friend's addition that it removes.
	owesRemoval(*variable) bool
	// whyWaiting says why the silo has not taken such changes; "" if nothing is known to be wrong.
	whyWaiting() string

	// layer joins the changes of friends into what a variable shows.
	layer(*variable)
	// otherName calls each with the other names of dots that a change in a log has observed, if they have any.
	otherName(v *variable, run crdt.Run, each func(crdt.Run))
}

// loadOfFriends deletes the record if the device has no friends now. Nothing would delete it when its variable is revoked.
func (m *Machine) loadOfFriends(key string, value []byte) error {
	if m.friends != nil {
		return m.friends.load(key, value)
	}
	m.store(key, nil)
	return nil
}

func (m *Machine) tied(v *variable) bool { return v.ofFriends > 0 && m.friends.ties(v) }

func (m *Machine) heldUp(e *entry) bool { return m.friends != nil && m.friends.holdsUp(e) }

func (m *Machine) awaitsStatement(v *variable) bool {
	return m.friends != nil && m.friends.holdsBase(v)
}

func (m *Machine) carries(mark uint64) bool { return m.ofFriends > 0 && m.friends.carries(mark) }
