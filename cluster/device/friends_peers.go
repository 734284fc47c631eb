package device

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
)

// If Friends is in use, Machine.Receive passes each message from a peer to fromPeer instead of directly to peerInput.
// Friends.step retries the backlogs after each tick and after any event that may have made a waiting message usable
// (dueWork.progress). If a statement does not arrive within statementTicks, the device ignores what that peer sends for that
// variable.
//
// See doc.go for the terms that this file uses.

// backlogs queues the messages of a peer while they wait for a statement.
//
// A peer's base does not tell which changes from friends it contains. So it must not be joined into the base of a shared variable
// without a statement. A peer that shares the variable sends the statement too. Its other messages wait for that statement, as
// they would on a slow link.
type backlogs struct {
	*env
	peers     *peerSet
	peerInput *peerInput
	dueWork   *dueWork
	identity  *identity
	links     *linkSet
	shared    *sharedSet
	relay     *relay
	exchange  *exchange

	byPeer map[*peer]*backlog
	readAt uint64 // dueWork.progress when the backlogs were last read
}

// backlog contains the waiting messages of one peer, in order.
type backlog struct {
	messages []Message
	since    int    // the tick since which the first message has waited
	ignored  *Share // the last base whose statement did not arrive in time
	err      error  // ends the connection at the peer's next message
}

var errStatementArrived = errors.New("a copy from the peer lacked a silo's signature, which has now arrived: the peer must reconnect")

// fromPeer appends a message to the peer's backlog, and processes it unless other messages are waiting before it.
func (bs *backlogs) fromPeer(p *peer, message Message) error {
	b := bs.byPeer[p]
	if b == nil {
		b = &backlog{}
		bs.byPeer[p] = b
	}

	// The ignored base could be accepted now, but what the peer has sent for that variable since then is lost. After a reconnect
	// the peer sends it again.
	if b.ignored != nil && bs.acceptsBase(b.ignored) {
		return errStatementArrived
	}

	b.messages = append(b.messages, message)
	if len(b.messages) == 1 {
		b.since = bs.clock.ticks
		bs.read(p, b)
	}

	return b.err
}

// step reads the backlogs after a tick, or after dueWork.progress has changed.
func (bs *backlogs) step() {
	if len(bs.byPeer) > 0 && (bs.dueWork.ticks != bs.clock.ticks || bs.readAt != bs.dueWork.progress) {
		bs.readAt = bs.dueWork.progress
		bs.readAll()
	}
}

// readAll drops the backlogs of peers that have left, and reads the others. It drops them all if the cluster has lost something
// that the device has seen (meta.ahead).
func (bs *backlogs) readAll() {
	maps.DeleteFunc(bs.byPeer, func(p *peer, _ *backlog) bool { return bs.meta.ahead || !slices.Contains(bs.peers.all, p) })
	for _, p := range bs.peers.all {
		if b := bs.byPeer[p]; b != nil {
			bs.read(p, b)
		}
	}
}

// read passes the messages of a peer to the machine, up to the first one that has to wait.
func (bs *backlogs) read(p *peer, b *backlog) {
	for len(b.messages) > 0 && b.err == nil {
		message := b.messages[0]
		if s := message.Share; s != nil && !p.ignored[s.Variable] && !bs.acceptsBase(s) && bs.statementOf(p, s) == nil {
			if bs.clock.ticks-b.since <= statementTicks {
				return
			}
			p.ignored[s.Variable], b.ignored = true, s // the peer's later changes depend on that base
			bs.out.wake()
		} else if b.ignored == nil { // after one timeout, no later message of this peer waits again
			b.since = bs.clock.ticks
		}

		b.messages[0], b.messages = Message{}, b.messages[1:]
		b.err = bs.peerInput.receive(p, message)
	}
}

// statementOf returns the statement in the peer's batch whose state contains all deltas of s, or nil if there is none. That
// statement may itself be waiting for a variable that is not shared, and that arrives in the same batch of the peer
// (peers_cut.go).
func (bs *backlogs) statementOf(p *peer, s *Share) *pendingStatement {
	l := bs.links.find(p.id)
	if l == nil || l.statementBatch[s.Variable] == nil {
		return nil
	}

	v := bs.vars.byID[s.Variable]
	next := l.statementBatch[s.Variable]
	if slices.ContainsFunc(s.Deltas, func(d []byte) bool { return len(d) > 0 && !v.covers(next.State, d) }) {
		return nil
	}

	return next
}

// awaitsStatement reports whether a peer's base waits for its statement.
func (bs *backlogs) awaitsStatement(p *peer, a peerUpdate) bool {
	return a.containsBase(p) && !bs.acceptsBase(a.share)
}

// advanceWithPeer is called before the bases advance to a peer's cut. It returns false if a base would still lack its statement, or if
// the peer has not sent everything that the device holds. Otherwise it applies the statements that can be applied at that cut.
func (bs *backlogs) advanceWithPeer(p *peer) bool {
	var applicable []*pendingStatement
	l := bs.links.find(p.id)
	if l != nil {
		applicable = bs.exchange.applicableStatements(l, max(bs.meta.cut, p.updateQueue.cut.Position))
	}

	for _, a := range p.updateQueue.waiting {
		if bs.awaitsStatement(p, a) && !slices.Contains(applicable, bs.statementOf(p, a.share)) {
			return false
		}
	}

	if !bs.peerInput.covers(p) { // the batch may have named new keys
		return false
	}

	bs.exchange.applyStatements(l, applicable)
	bs.relay.sweepIfDue()
	return true
}

// acceptsBase reports whether the device may accept the base in s without a statement. That is the case if the variable has
// nothing to do with friends, or if s adds nothing to a base whose changes the device knows.
func (bs *backlogs) acceptsBase(s *Share) bool {
	v := bs.vars.byID[s.Variable]
	// A Share with neither deltas nor Confirmed has no base, only changes or receipts.
	if len(s.Deltas) == 0 && s.Confirmed == 0 || bs.identity.verifier.Passes(friend.PeerBase, !bs.requiresStatement(v)) {
		return true
	}
	if checkShareSize(v.lattice, s) != nil { // the machine ignores it
		return true
	}

	return bs.shared.knowsBaseChanges(v) && !slices.ContainsFunc(s.Deltas, func(d []byte) bool { return len(d) > 0 && !v.baseState().Covers(d) })
}

// requiresStatement reports whether v shows changes from friends, or is ready to, so that its base may advance only through
// statements. v may be nil.
func (bs *backlogs) requiresStatement(v *variable) bool {
	if v == nil || !v.requested {
		return false
	}
	return v.friendChanges > 0 || bs.identity.granted(v.id, bs.clock.now()) && (bs.shared.knowsBaseChanges(v) || !v.complete)
}

// ignoredReason returns a message that names a variable whose data from a peer is being ignored, or "" if there is none.
func (bs *backlogs) ignoredReason() string {
	for _, p := range bs.peers.all {
		if b := bs.byPeer[p]; b != nil && b.ignored != nil && !bs.acceptsBase(b.ignored) {
			return fmt.Sprintf("another device of this user has a newer copy of %.300v, without a silo's signature. Call Share there too", b.ignored.Variable)
		}
	}

	return ""
}
