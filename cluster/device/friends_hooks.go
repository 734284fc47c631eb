package device

import (
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// See doc.go for the terms that this file uses.

// friendHooks holds the callbacks that are the only access that the components of a Machine have to Friends. Only NewFriends sets
// it, so a web page that never calls NewFriends links none of the code of Friends.
type friendHooks struct {
	lifecycle friendLifecycle
	peers     friendPeers
	bases     friendBases
	shared    friendShared
	logs      friendLogs
	pusher    friendPusher
	removals  friendRemovals
}

// friendLifecycle receives the lifecycle events of the machine.
type friendLifecycle interface {
	load(key string, value []byte) error
	// step is called from each Take, and idle from Idle.
	step()
	idle() bool
	startedOver()
}

// friendPeers delays the bases that peers send for a shared variable until their statements have arrived.
type friendPeers interface {
	// fromPeer calls peerInput.receive, now or later.
	fromPeer(*peer, Message) error
	// awaitsStatement reports whether a peer's base waits for its statement.
	awaitsStatement(*peer, peerUpdate) bool
	// advanceWithPeer is called before the bases advance to the peer's cut. It returns false if a base would still lack its statement.
	// Otherwise it applies the statements that can be applied at that cut.
	advanceWithPeer(*peer) bool
}

// friendBases keeps the statement of each shared variable consistent with its base.
type friendBases interface {
	// received is called before the machine handles a message from the silo.
	received(Message)
	// onBaseAdvanced is called after a delta has added something to a base.
	onBaseAdvanced(v *variable, delta []byte)
	baseDropped(*variable)
	// blocksBase reports whether the silo's deltas of a variable are waiting for a statement.
	blocksBase(*variable) bool
	// lags reports whether a variable whose deltas wait for a statement keeps the bases from advancing to the silo's cut.
	// onCutAdvanced is called when the bases have advanced.
	lags(*variable) bool
	onCutAdvanced()
}

// friendShared answers questions about shared variables.
type friendShared interface {
	// layer joins the changes from friends into the state that a variable shows.
	layer(*variable)
	// otherName calls each with the other names of dots that a change in a log has observed, if they have any.
	otherName(v *variable, run crdt.Run, each func(crdt.Run))
	// outcome reports whether a change of this principal is processed, and whether it is refused, according to the statement of
	// its variable.
	outcome(*commit.Change) (processed, refused bool)
	// forSilo returns an operation from a log in the form in which it is pushed.
	forSilo(v *variable, op []byte) []byte
	// logNeedsFriend reports whether a log must be withheld from peers, which would push it without the friend's change that it
	// has observed.
	logNeedsFriend(*variable) bool
	// mayNeedFollowUp reports whether a change of this store removes a friend's addition, and may reach the ledger before that
	// addition or has done so. The removal then has to be repeated (friends_removal.go).
	mayNeedFollowUp(*variable) bool
}

// friendLogs keeps the changes from friends and the changes in the logs in a single order.
type friendLogs interface {
	// onLogged is called when an entry has been appended to a log.
	onLogged(*variable, *entry)
	// isRelaying reports whether the device relays a friend's change that arrived at or before the given ordinal.
	isRelaying(ordinal uint64) bool
}

// friendPusher pushes the changes from friends.
type friendPusher interface {
	// isBlocked reports whether an entry must not be pushed before a friend's change.
	isBlocked(*entry) bool
	// waitingReason returns the reason why the silo has not accepted the changes from friends, or "" if no problem is known.
	waitingReason() string
}

// friendRemovals keeps the removals that may have reached the ledger before the friend's addition that they remove.
type friendRemovals interface {
	// onRemovedFromLog is called when an entry has been removed from its log.
	onRemovedFromLog(*variable, *entry)
}

// loadFriendsRecord passes a record to Friends. Without Friends it deletes the record, because nothing else would delete it when
// its variable is revoked.
func (m *Machine) loadFriendsRecord(key string, value []byte) error {
	if m.friends != nil {
		return m.friends.lifecycle.load(key, value)
	}
	m.out.store(key, nil)
	return nil
}

// The following methods may be called on nil hooks.

func (h *friendHooks) logNeedsFriend(v *variable) bool {
	return v.friendChanges > 0 && h.shared.logNeedsFriend(v)
}

func (h *friendHooks) isBlocked(e *entry) bool { return h != nil && h.pusher.isBlocked(e) }

func (h *friendHooks) blocksBase(v *variable) bool { return h != nil && h.bases.blocksBase(v) }

func (h *friendHooks) isRelaying(ordinal uint64) bool { return h != nil && h.logs.isRelaying(ordinal) }
