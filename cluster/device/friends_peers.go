package device

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
)

// backlogs keeps the messages of a peer from the machine while they wait for a statement.
//
// A peer's base does not say which changes of friends it contains. So a shared variable does not move by it. A peer that shares the
// variable sends the statement too, and its other messages wait for that, as they would on a slow link.
type backlogs struct {
	*env
	peers     *peerSet
	peerInput *peerInput
	agenda    *agenda
	identity  *identity
	links     *linkSet
	shared    *sharedSet
	carrier   *carrier
	exchange  *exchange

	byPeer map[*peer]*backlog
	readAt uint64 // agenda.progress when they were last read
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
	if b.ignored != nil && bs.takesBase(b.ignored) {
		return errSigned
	}
	if b.messages = append(b.messages, message); len(b.messages) == 1 {
		b.since = bs.clock.ticks
		bs.read(p, b)
	}
	return b.err
}

// step reads the backlogs after a tick, or after progress.
func (bs *backlogs) step() {
	if len(bs.byPeer) > 0 && (bs.agenda.ticks != bs.clock.ticks || bs.readAt != bs.agenda.progress) {
		bs.readAt = bs.agenda.progress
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
		} else if b.ignored == nil {
			b.since = bs.clock.ticks
		}
		b.messages[0], b.messages = Message{}, b.messages[1:]
		b.err = bs.peerInput.receive(p, message)
	}
}

// statementOf returns the statement in a peer's series that has all of a share; nil if there is none. It may wait for a variable that
// is not shared, and that comes in the same batch.
func (bs *backlogs) statementOf(p *peer, s *Share) *pendingStatement {
	l := bs.links.find(p.id)
	if l == nil || l.series[s.Variable] == nil {
		return nil
	}
	v, next := bs.vars.byID[s.Variable], l.series[s.Variable]
	if slices.ContainsFunc(s.Deltas, func(d []byte) bool { return len(d) > 0 && !v.covers(next.State, d) }) {
		return nil
	}
	return next
}

// unstated says that a peer's base waits for its statement.
func (bs *backlogs) unstated(p *peer, a arrival) bool { return a.based(p) && !bs.takesBase(a.share) }

// moveWith takes the statements that fit a peer's cut, and says true, unless a base would still wait then.
func (bs *backlogs) moveWith(p *peer) bool {
	var all []*pendingStatement
	l := bs.links.find(p.id)
	if l != nil {
		all = bs.exchange.fitting(l, max(bs.meta.cut, p.arrivals.cut.Position))
	}
	for _, a := range p.arrivals.line {
		if bs.unstated(p, a) && !slices.Contains(all, bs.statementOf(p, a.share)) {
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

// takesBase says that the device may take the base in a share: it would still know what its own base contains, or need not know.
func (bs *backlogs) takesBase(s *Share) bool {
	v := bs.vars.byID[s.Variable]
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
