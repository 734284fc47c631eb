package device

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
)

// With Friends, Machine.Receive passes each message of a peer to fromPeer, and not straight to peerInput. Friends.step has
// the backlogs read again after each tick and after progress. If a statement does not come within statementTicks, the device
// ignores that variable from that peer.

// backlogs holds back the messages of a peer while they wait for a statement.
//
// A peer's base does not say which changes of friends it contains. So the base of a shared variable must not take it alone.
// A peer that shares the variable sends the statement too. Its other messages wait for that statement, as they would on a
// slow link.
type backlogs struct {
	*env
	peers     *peerSet
	peerInput *peerInput
	dueWork   *dueWork
	identity  *identity
	links     *linkSet
	shared    *sharedSet
	carrier   *carrier
	exchange  *exchange

	byPeer map[*peer]*backlog
	readAt uint64 // dueWork.progress when they were last read
}

// backlog is the messages of a peer that wait, in order.
type backlog struct {
	messages []Message
	since    int    // the tick from which the first has waited
	ignored  *Share // the last base whose statement has not come in time
	err      error  // ends the connection at the peer's next message
}

var errSigned = errors.New("a copy of the peer lacked a silo's signature, which has come now: it is to connect again")

// fromPeer appends a message to the peer's backlog, and reads it unless others wait before it.
func (bs *backlogs) fromPeer(p *peer, message Message) error {
	b := bs.byPeer[p]
	if b == nil {
		b = &backlog{}
		bs.byPeer[p] = b
	}

	// The ignored base could be taken now, but what the peer has sent of that variable since is lost. A new connection
	// brings it again.
	if b.ignored != nil && bs.takesBase(b.ignored) {
		return errSigned
	}

	b.messages = append(b.messages, message)
	if len(b.messages) == 1 {
		b.since = bs.clock.ticks
		bs.read(p, b)
	}

	return b.err
}

// step reads the backlogs after a tick, or after progress.
func (bs *backlogs) step() {
	if len(bs.byPeer) > 0 && (bs.dueWork.ticks != bs.clock.ticks || bs.readAt != bs.dueWork.progress) {
		bs.readAt = bs.dueWork.progress
		bs.readAll()
	}
}

// readAll drops the backlogs of peers that have left, and reads the others.
func (bs *backlogs) readAll() {
	maps.DeleteFunc(bs.byPeer, func(p *peer, _ *backlog) bool { return bs.meta.ahead || !slices.Contains(bs.peers.all, p) })
	for _, p := range bs.peers.all {
		if b := bs.byPeer[p]; b != nil {
			bs.read(p, b)
		}
	}
}

// read gives the machine the messages of a peer, up to the first that has to wait.
func (bs *backlogs) read(p *peer, b *backlog) {
	for len(b.messages) > 0 && b.err == nil {
		message := b.messages[0]
		if s := message.Share; s != nil && !p.ignored[s.Variable] && !bs.takesBase(s) && bs.statementOf(p, s) == nil {
			if bs.clock.ticks-b.since <= statementTicks {
				return
			}
			p.ignored[s.Variable], b.ignored = true, s // its later changes rest on that base
			bs.out.wake()
		} else if b.ignored == nil { // after one timeout, no later message of this peer waits again
			b.since = bs.clock.ticks
		}

		b.messages[0], b.messages = Message{}, b.messages[1:]
		b.err = bs.peerInput.receive(p, message)
	}
}

// statementOf returns the statement in the peer's series whose state has all deltas of s; nil if there is none. That
// statement may itself be waiting for a variable that is not shared, and that comes in the same batch.
func (bs *backlogs) statementOf(p *peer, s *Share) *pendingStatement {
	l := bs.links.find(p.id)
	if l == nil || l.series[s.Variable] == nil {
		return nil
	}

	v := bs.vars.byID[s.Variable]
	next := l.series[s.Variable]
	if slices.ContainsFunc(s.Deltas, func(d []byte) bool { return len(d) > 0 && !v.covers(next.State, d) }) {
		return nil
	}

	return next
}

// awaitsStatement says that a peer's base waits for its statement.
func (bs *backlogs) awaitsStatement(p *peer, a arrival) bool {
	return a.based(p) && !bs.takesBase(a.share)
}

// moveWith is called before the bases move to a peer's cut. It says false if a base would still lack its statement, or if
// the peer has not sent all that the device holds. Otherwise it takes the statements that fit that cut.
func (bs *backlogs) moveWith(p *peer) bool {
	var all []*pendingStatement
	l := bs.links.find(p.id)
	if l != nil {
		all = bs.exchange.takeableStatements(l, max(bs.meta.cut, p.arrivals.cut.Position))
	}

	for _, a := range p.arrivals.waiting {
		if bs.awaitsStatement(p, a) && !slices.Contains(all, bs.statementOf(p, a.share)) {
			return false
		}
	}

	if !bs.peerInput.covers(p) { // the series may have named new keys
		return false
	}

	bs.exchange.takeAll(l, all)
	bs.carrier.sweepIfDue()
	return true
}

// takesBase says that the device may take the base in s without a statement. Either the variable has nothing to do with
// friends, or s adds nothing to a base that is accounted.
func (bs *backlogs) takesBase(s *Share) bool {
	v := bs.vars.byID[s.Variable]
	// A Share with neither deltas nor Confirmed has no base, only changes or receipts.
	if len(s.Deltas) == 0 && s.Confirmed == 0 || bs.identity.judge.Passes(friend.PeerBase, !bs.signedOnly(v)) {
		return true
	}
	if weighShare(v.lattice, s) != nil { // the machine ignores it
		return true
	}

	return bs.shared.accounted(v) && !slices.ContainsFunc(s.Deltas, func(d []byte) bool { return len(d) > 0 && !v.baseState().Covers(d) })
}

// signedOnly says that a variable, which may be nil, shows the changes of friends, or is ready to.
func (bs *backlogs) signedOnly(v *variable) bool {
	if v == nil || !v.asked {
		return false
	}
	return v.ofFriends > 0 || bs.identity.granted(v.id, bs.clock.now()) && (bs.shared.accounted(v) || !v.complete)
}

// whyIgnored says which variable a peer sends in vain; "" if there is none.
func (bs *backlogs) whyIgnored() string {
	for _, p := range bs.peers.all {
		if b := bs.byPeer[p]; b != nil && b.ignored != nil && !bs.takesBase(b.ignored) {
			return fmt.Sprintf("another device of this user has a newer copy of %.300v, without a silo's signature. Call Share there too", b.ignored.Variable)
		}
	}

	return ""
}
