package device

import (
	"errors"
	"math"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A device sends its peers what its bases have got in one step as one batch, which ends with its Cut. A peer at an earlier cut moves
// there if the batches cover all that it holds of grouped kinds. Otherwise they wait, with all that follows them, until it has the
// same from elsewhere.

const (
	// unknownCut stands for that of a peer which knows of no groups. Its bases may have any part of any.
	unknownCut = math.MaxUint64
	// maxArrivals bounds the bytes that wait of one peer. Each arrival counts arrivalCost besides.
	maxArrivals, arrivalCost = 256 << 20, 512
)

var errAhead = errors.New("too much of a peer waits for groups that this device lacks: it is to connect again")

const whyAhead = "a peer has later groups of changes, and not all variables that they may have changed here. Go online, or hold the same on both"

// arrivals is what a peer has sent, and the device has not taken yet.
type arrivals struct {
	line  []arrival
	open  int // how many at its end are of a batch that has not ended
	bytes int
	cut   Cut // of the last batch
}

// arrival is a share or a group.
type arrival struct {
	share *Share
	asked *asked // what the share answers or follows; nil if it has no base
	group *Grouped
	cut   uint64
	reach uint64
	bytes int
}

// endBatches makes one batch of what each peer is sent in this step, if that has a base.
func (m *Machine) endBatches() {
	if !PeersLinked || m.meta.grouped == "" {
		return
	}
	for _, p := range m.peers {
		begun := false
		for i := range m.out.Sends {
			if s := &m.out.Sends[i]; s.To == p.id {
				begun = begun || s.Message.Share != nil && len(s.Message.Share.Changes) == 0
				s.Message.InBatch = begun
			}
		}
		if !begun {
			continue
		}
		cut := &Cut{Position: m.meta.cut, Grouped: m.meta.grouped, Reach: m.meta.reach}
		for _, id := range p.prefixes {
			if m.hasServed(p, id) {
				cut.Ranges = append(cut.Ranges, prefixKey(id))
			}
		}
		m.send(p.id, Message{Cut: cut})
	}
}

// hasServed says that a peer was sent all variables with a prefix that matter.
func (m *Machine) hasServed(p *peer, prefix wire.ID) bool {
	if !m.inRange(prefix) {
		return false
	}
	for id, v := range m.variables {
		if !v.asked || !Under(id, prefix) {
			continue
		}
		if w := p.wants[id]; !v.complete || (w == nil || !w.served) && m.matters(p, v) {
			return false
		}
	}
	return true
}

// arrive puts a share or a group in line.
func (m *Machine) arrive(p *peer, a arrival, inBatch bool) error {
	in := &p.arrivals
	a.cut = unknownCut
	in.line, in.bytes = append(in.line, a), in.bytes+a.bytes
	switch {
	case in.bytes+len(in.line)*arrivalCost > maxArrivals:
		return errAhead
	case inBatch || in.open > 0:
		in.open++
	case len(in.line) == 1:
		m.takeArrivals(p)
	}
	return nil
}

// takeCut ends a batch.
func (m *Machine) takeCut(p *peer, cut *Cut) {
	in := &p.arrivals
	for ; in.open > 0; in.open-- {
		a := &in.line[len(in.line)-in.open]
		a.cut, a.reach = cut.Position, cut.Reach
	}
	in.cut, m.out.Moved = *cut, true
	m.noteGrouped(cut.Grouped)
	m.takeArrivals(p)
}

// retryArrivals looks again at what waits of all peers.
func (m *Machine) retryArrivals() {
	if !PeersLinked {
		return
	}
	for _, p := range m.peers {
		m.takeArrivals(p)
	}
}

// takeArrivals takes what a peer has sent, up to the first base that could show a part of a group. A device that is served leaves
// later cuts to its silo.
func (m *Machine) takeArrivals(p *peer) {
	in := &p.arrivals
	moves := in.open == 0 && !m.served() && m.leads(p) && m.covers(p) && (m.friends == nil || m.friends.moveWith(p))
	for len(in.line) > in.open && (moves || !m.ahead(p, in.line[0])) {
		a := in.line[0]
		in.line[0], in.line, in.bytes = arrival{}, in.line[1:], in.bytes-a.bytes
		if a.group != nil {
			m.takeGroup(p, a.group, a.bytes)
			continue
		}
		v := m.variable(a.share.Variable)
		if a.based(p) && m.meta.grouped.Has(v.id) && !v.complete && !(m.inTime(p, a, moves) && m.mayBegin(v)) && !m.config.faults.oldCopies.On() {
			a.asked.spurned = true
		}
		v.inbox = append(v.inbox, shared{a.share, p, a.based(p)})
		if !m.calm(v) || len(v.log) == 0 || !v.complete { // otherwise the silo is about to answer for it
			m.turnToPeers(v)
		}
		m.tidy(v)
	}
	if !moves {
		return
	}
	for _, v := range m.those(func(v *variable) bool { return len(v.inbox) > 0 || !v.complete }) {
		if m.turnToPeers(v); !v.complete {
			m.Refresh(v.id) // what the silo has sent may be of an earlier cut
		}
	}
	m.noteReach(in.cut.Reach)
	m.moveTo(max(m.meta.cut, in.cut.Position))
}

// leads says that something of a peer waits, and that the peer has groups which the device lacks.
func (m *Machine) leads(p *peer) bool {
	in := &p.arrivals
	for _, a := range in.line {
		if in.cut.Position > m.meta.cut || a.reach > m.meta.cut && m.ahead(p, a) {
			return true
		}
	}
	return false
}

// inTime says that a first copy lacks no group that the other bases have. moves says that all which the peer has sent is taken.
func (m *Machine) inTime(p *peer, a arrival, moves bool) bool {
	v, least := m.variables[a.share.Variable], m.lastGroup()
	if m.inCut(v) { // friends have brought no group with it
		least = m.meta.cut
	}
	if moves {
		return m.inCut(v) || p.arrivals.cut.Position >= least
	}
	return a.cut != unknownCut && (a.cut >= least || v.staysEmpty(a.share))
}

// staysEmpty says that a key of a range was empty at the cut of the bases, and that a peer's earlier copy of it is empty too.
func (v *variable) staysEmpty(s *Share) bool {
	if !v.newKey || v.complete {
		return false
	}
	state := v.empty()
	for _, delta := range s.Deltas {
		_, _ = state.Join(delta) // taking it reports what cannot be read
	}
	return vacant(state)
}

// based says that the base has all that the peer's had, if it takes the deltas of an arrival.
func (a arrival) based(p *peer) bool {
	return a.asked != nil && a.asked == p.asked[a.share.Variable] && !a.asked.spurned
}

// ahead says whether an arrival may have a part of a group that the device lacks.
func (m *Machine) ahead(p *peer, a arrival) bool {
	if m.friends != nil && m.friends.unstated(p, a) {
		return true
	}
	if max(a.cut, a.reach) <= m.meta.cut || !a.based(p) || !m.meta.grouped.Has(a.share.Variable) {
		return false
	}
	v := m.variables[a.share.Variable]
	if !v.complete && a.cut == unknownCut { // it will be spurned
		return false
	}
	for _, delta := range a.share.Deltas {
		if len(delta) > 0 && !v.baseState().Covers(delta) {
			return true
		}
	}
	return false
}

// mayBegin says whether a peer's base may become the first copy of a variable. Pieces of a silo's may have later groups. And a
// group in the logs may be later, whose change of this variable has left with its answer.
func (m *Machine) mayBegin(v *variable) bool {
	for _, rest := range m.groups {
		if isRest(rest) {
			return false
		}
	}
	return isEmpty(v)
}

// isRest says that some entries show a group whose other changes have left their logs.
func isRest(group []*entry) bool { return len(group) < int(group[0].Group.Size) && !group[0].hidden }

// covers says whether a peer has sent all that the device holds of grouped kinds.
func (m *Machine) covers(p *peer) bool {
	if m.config.faults.narrowPeers.On() {
		return true
	}
	for _, held := range m.prefixes {
		if held.confirmed != 0 && m.meta.grouped.Has(held.id) && !slices.Contains(p.arrivals.cut.Ranges, prefixKey(held.id)) {
			return false
		}
	}
	for id, v := range m.variables {
		if !m.meta.grouped.Has(id) || !m.inCut(v) {
			continue
		}
		switch a := p.asked[id]; {
		case p.heavy[id], a != nil && a.spurned:
			return false
		case a != nil && a.served:
			if !v.complete && !m.mayBegin(v) {
				return false
			}
		case !m.inRange(id) || !vacant(v.baseState()): // or it is empty on both
			return false
		}
	}
	return true
}

// peerAhead says that something of a peer waits.
func (m *Machine) peerAhead() bool {
	return PeersLinked && slices.ContainsFunc(m.peers, func(p *peer) bool { return len(p.arrivals.line) > p.arrivals.open })
}
