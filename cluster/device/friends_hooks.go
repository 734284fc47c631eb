package device

import (
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// friendHooks is all that the parts of a Machine know of Friends. Only NewFriends sets it, so a page that never calls that links none
// of Friends.
type friendHooks struct {
	life     friendLife
	peers    friendPeers
	bases    friendBases
	shared   friendShared
	logs     friendLogs
	handIns  friendHandIns
	removals friendRemovals
}

// friendLife follows the life of the machine.
type friendLife interface {
	load(key string, value []byte) error
	// step is a part of each Take, and idle is a part of Idle.
	step()
	idle() bool
	startedOver()
}

// friendPeers keeps the bases of peers from a shared variable until their statements have come.
type friendPeers interface {
	// fromPeer calls peerInput.receive, now or later.
	fromPeer(*peer, Message) error
	// awaitsStatement says that a peer's base waits for its statement.
	awaitsStatement(*peer, arrival) bool
	// moveWith is called before the bases move to the peer's cut. It says false if a base would still lack its statement.
	// Otherwise it takes the statements that fit that cut.
	moveWith(*peer) bool
}

// friendBases keeps the statements in step with the bases.
type friendBases interface {
	// heard comes before the machine takes a message of the silo.
	heard(Message)
	// baseMoved is called after a delta has added something to a base.
	baseMoved(v *variable, delta []byte)
	baseDropped(*variable)
	// holdsBase says that what the silo has sent of a variable waits for a statement.
	holdsBase(*variable) bool
	// lags says that such a variable keeps the bases from moving to the silo's cut. moved is called when the bases have
	// moved.
	lags(*variable) bool
	moved()
}

// friendShared answers questions about shared variables.
type friendShared interface {
	// layer joins the changes of friends into what a variable shows.
	layer(*variable)
	// otherName calls each with the other names of dots that a change in a log has observed, if they have any.
	otherName(v *variable, run crdt.Run, each func(crdt.Run))
	// fate says what the statement of its variable knows of a change of this principal.
	fate(*commit.Change) (counted, refused bool)
	// forSilo returns an operation of a log as it is handed in.
	forSilo(v *variable, op []byte) []byte
	// logNeedsFriend says that a log must not go to peers, which would hand it in without the friend's change that it has observed.
	logNeedsFriend(*variable) bool
	// owesRemoval says that a change of this store may miss, or has missed, a friend's addition that it removes.
	owesRemoval(*variable) bool
}

// friendLogs keeps the changes of friends in one order with those of the logs.
type friendLogs interface {
	// logged is called when an entry has joined a log.
	logged(*variable, *entry)
	// carries says that a friend's change waits which came before a mark.
	carries(mark uint64) bool
}

// friendHandIns hands in the changes of friends.
type friendHandIns interface {
	// holdsUp says that an entry must not be handed in before a friend's change.
	holdsUp(*entry) bool
	// whyWaiting says why the silo has not taken the changes of friends; "" if nothing is known to be wrong.
	whyWaiting() string
}

// friendRemovals keeps the removals that may have missed an addition of a friend.
type friendRemovals interface {
	// unlogged is called when an entry has left its log.
	unlogged(*variable, *entry)
}

// loadOfFriends passes a record to Friends. Without Friends it deletes the record, because nothing else would delete it when
// its variable is revoked.
func (m *Machine) loadOfFriends(key string, value []byte) error {
	if m.friends != nil {
		return m.friends.life.load(key, value)
	}
	m.out.store(key, nil)
	return nil
}

// The following methods may be called on nil hooks.

func (h *friendHooks) logNeedsFriend(v *variable) bool {
	return v.ofFriends > 0 && h.shared.logNeedsFriend(v)
}

func (h *friendHooks) holdsUp(e *entry) bool { return h != nil && h.handIns.holdsUp(e) }

func (h *friendHooks) holdsBase(v *variable) bool { return h != nil && h.bases.holdsBase(v) }

func (h *friendHooks) carries(mark uint64) bool { return h != nil && h.logs.carries(mark) }
