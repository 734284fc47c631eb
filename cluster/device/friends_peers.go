package device

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
)

// A peer's base does not say which changes of friends it contains. So a shared variable does not move by it. A peer that shares the
// variable sends the statement too, and its other messages wait for that, as they would on a slow link.

// backlog is the messages of a peer that wait, in order.
type backlog struct {
	messages []Message
	since    int    // the tick from which the first has waited
	ignored  *Share // the last base whose statement has not come in time
	err      error  // ends the connection at the peer's next message
}

var errSigned = errors.New("a copy of the peer lacked a silo's signature, which has come now: it is to connect again")

func (f *Friends) fromPeer(p *peer, message Message) error {
	b := f.backlogs[p]
	if b == nil {
		b = &backlog{}
		f.backlogs[p] = b
	}
	if b.ignored != nil && f.takesBase(b.ignored) {
		return errSigned
	}
	if b.messages = append(b.messages, message); len(b.messages) == 1 {
		b.since = f.m.ticks
		f.readBacklog(p, b)
	}
	return b.err
}

// readBacklogs follows a statement or a tick.
func (f *Friends) readBacklogs() {
	maps.DeleteFunc(f.backlogs, func(p *peer, _ *backlog) bool { return f.m.meta.ahead || !slices.Contains(f.m.peers, p) })
	for _, p := range f.m.peers {
		if b := f.backlogs[p]; b != nil {
			f.readBacklog(p, b)
		}
	}
}

func (f *Friends) readBacklog(p *peer, b *backlog) {
	for len(b.messages) > 0 && b.err == nil {
		message := b.messages[0]
		if s := message.Share; s != nil && !p.heavy[s.Variable] && !f.takesBase(s) && f.statementOf(p, s) == nil {
			if f.m.ticks-b.since <= lapseTicks {
				return
			}
			p.heavy[s.Variable], b.ignored, f.m.out.Moved = true, s, true // its later changes rest on that base
		} else if b.ignored == nil {
			b.since = f.m.ticks
		}
		b.messages[0], b.messages = Message{}, b.messages[1:]
		b.err = f.m.fromPeer(p, message)
	}
}

// statementOf returns the statement in a peer's row that has all of a share; nil if there is none. It may wait for a variable that
// is not shared, and that comes in the same batch.
func (f *Friends) statementOf(p *peer, s *Share) *coming {
	l := f.link(p.id)
	if l == nil || l.row[s.Variable] == nil {
		return nil
	}
	v, next := f.m.variables[s.Variable], l.row[s.Variable]
	if slices.ContainsFunc(s.Deltas, func(d []byte) bool { return len(d) > 0 && !v.covers(next.State, d) }) {
		return nil
	}
	return next
}

func (f *Friends) unstated(p *peer, a arrival) bool { return a.based(p) && !f.takesBase(a.share) }

func (f *Friends) moveWith(p *peer) bool {
	var all []*coming
	l := f.link(p.id)
	if l != nil {
		all = f.fitting(l, max(f.m.meta.cut, p.arrivals.cut.Position))
	}
	for _, a := range p.arrivals.line {
		if f.unstated(p, a) && !slices.Contains(all, f.statementOf(p, a.share)) {
			return false
		}
	}
	if !f.m.covers(p) { // the row may have named new keys
		return false
	}
	if f.takeAll(l, all); f.unsifted {
		f.sift()
	}
	return true
}

// takesBase says that the device would still know what its base contains, or need not know.
func (f *Friends) takesBase(s *Share) bool {
	v := f.m.variables[s.Variable]
	if len(s.Deltas) == 0 && s.Confirmed == 0 || f.judge.Passes(friend.PeerBase, !f.signedOnly(v)) {
		return true
	}
	if weighShare(v.lattice, s) != nil { // the machine ignores it
		return true
	}
	return f.accounted(v) && !slices.ContainsFunc(s.Deltas, func(d []byte) bool { return len(d) > 0 && !v.baseState().Covers(d) })
}

// signedOnly says that a variable, which may be nil, shows the changes of friends, or is ready to.
func (f *Friends) signedOnly(v *variable) bool {
	if v == nil || !v.asked {
		return false
	}
	return v.ofFriends > 0 || f.granted(v.id, f.m.Now()) && (f.accounted(v) || !v.complete)
}

// whyIgnored says which variable a peer sends in vain; "" if there is none.
func (f *Friends) whyIgnored() string {
	for _, p := range f.m.peers {
		if b := f.backlogs[p]; b != nil && b.ignored != nil && !f.takesBase(b.ignored) {
			return fmt.Sprintf("another device of this user has a newer copy of %.300v, without a silo's signature. Call Share there too", b.ignored.Variable)
		}
	}
	return ""
}
