package spread

import (
	"errors"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/spanning"
	"github.com/martinelli-go/martinelli/cluster/overlay/deltasync"
	"github.com/martinelli-go/martinelli/grains/wire"
)

const (
	// A part without a receipt is sent again after a pause, which doubles between these numbers of ticks.
	firstPause, longestPause = 32, 512
	// No part enters a link on which so many bytes wait. Those that are under way have more room than new ones.
	sendRoom, relayRoom = 2 * pieceSize, 4 * pieceSize
	// strandTicks is after how long a forwarded variable without a receipt is stored.
	strandTicks = 2 * firstPause
)

// parcel is a variable that the node no longer wants or forwards, and that may have writes that no interested node has.
type parcel struct {
	id     wire.ID
	state  wire.Object
	pieces [][]byte // that have no receipt; nil while the node only asks for a hash

	ticket     uint64 // of the part that is under way; 0 before it is sent
	due, pause uint64 // ticks
	strandAt   uint64 // the tick at which the host is to store it; 0 if it has
}

// A Receipt says that this node has what another one has delivered. See [Machine.Confirm].
type Receipt struct{ answer delivery }

// Deliver keeps the state of a variable outside the interest, until nodes that want it have stored all of it.
func (m *Machine) Deliver(id wire.ID, state wire.Object) {
	if m.parcels == nil {
		m.parcels = map[wire.ID]*parcel{}
	}
	m.parcels[id] = &parcel{id: id, state: state}
	m.outbox = append(m.outbox, m.parcels[id])
}

// handOver makes a parcel of a forwarded variable: its writers may have left. It says whether the variable may be dropped.
func (m *Machine) handOver(v *variable) bool {
	if !v.relayed || m.cfg.noHandingOver.On() {
		return true
	}
	earlier := m.parcels[v.id]
	if earlier != nil && earlier.state != v.state && absorb(v.state, earlier.state) != nil {
		return false
	}
	m.Deliver(v.id, v.state)
	v.relayed = false
	switch p := m.parcels[v.id]; {
	case earlier == nil:
		p.strandAt = m.ticks + strandTicks
	case earlier.strandAt != 0:
		p.strandAt = earlier.strandAt
	default: // the store has an older state
		m.strand(p)
	}
	return true
}

func absorb(state, other wire.Object) error {
	return guarded(func() error {
		pieces, err := piecesOf(other, nil)
		for i := 0; i < len(pieces) && err == nil; i++ {
			_, err = state.Join(pieces[i])
		}
		return err
	})
}

func (m *Machine) strand(p *parcel) {
	p.strandAt, m.out.Stranded = 0, append(m.out.Stranded, Stranded{p.id, p.state})
}

// HandOver begins to deliver all that the node has forwarded so far.
func (m *Machine) HandOver() {
	for _, v := range m.inScope(m.known.beyond(m.interest)) {
		if !m.interest.Has(v.id) {
			m.handOver(v)
		}
	}
}

// Leave is for a node that is about to lose its state. It delivers the variables that were entrusted to it. It takes no parcel of
// others any more, or two nodes that leave could confirm each other. The host must not write or set the interest afterwards.
func (m *Machine) Leave() {
	m.leaving, m.stale = true, true
	for _, v := range m.inScope(m.interest) {
		if v.entrusted {
			m.Deliver(v.id, v.state)
		}
	}
}

// Leaving says whether Leave was called.
func (m *Machine) Leaving() bool { return m.leaving }

// Stop ends a run. It strands the forwarded variables that have no receipt.
func (m *Machine) Stop() {
	m.HandOver()
	for _, p := range m.waiting() {
		if p.strandAt != 0 {
			m.strand(p)
		}
	}
}

// Undelivered counts the variables that wait for a receipt.
func (m *Machine) Undelivered() int { return len(m.parcels) }

// OldestUndelivered names the one that has waited longest.
func (m *Machine) OldestUndelivered() (id wire.ID, waits bool) {
	if all := m.waiting(); len(all) > 0 {
		return all[0].id, true
	}
	return id, false
}

// Abandon drops them all.
func (m *Machine) Abandon() { m.parcels, m.outbox = nil, nil }

// Delivering says whether one of them is wanted behind some link.
func (m *Machine) Delivering() bool {
	for _, p := range m.parcels {
		// Without a tree, an interest lives on in a ring of links after its node has dropped it.
		doubtful := m.cfg.Mode != deltasync.Tree && p.pause > firstPause
		if !doubtful && len(m.ways(p.id, nil)) > 0 {
			return true
		}
	}
	return false
}

// repack follows a change of the interest: it takes back the parcels that are wanted again, and packs what was dropped.
func (m *Machine) repack(dropped Scope) (err error) {
	for _, p := range m.waiting() {
		if !m.interest.Has(p.id) {
			continue
		}
		delete(m.parcels, p.id)
		if v := m.find(p.id); v == nil || v.state.Hash() != p.state.Hash() {
			err = errors.Join(err, m.Adopt(p.id, p.state))
		}
		m.open(p.id).entrusted = true
	}
	for _, v := range m.inScope(dropped) {
		if !m.interest.Has(v.id) && !m.cfg.noDelivering.On() {
			m.Deliver(v.id, v.state)
		}
	}
	return err
}

// waiting returns the parcels, oldest first.
func (m *Machine) waiting() []*parcel {
	if len(m.parcels) == 0 {
		m.Abandon() // frees their room
	} else if len(m.outbox) > len(m.parcels) {
		m.outbox = slices.DeleteFunc(m.outbox, func(p *parcel) bool { return m.parcels[p.id] != p })
	}
	return m.outbox
}

// ways returns the links behind which a variable is wanted, without those to the nodes of a path.
func (m *Machine) ways(id wire.ID, path []uint64) (ways []*link) {
	for _, l := range m.net.Links() {
		if l.State.heard.Has(id) && l.State.common.Has(id) && !slices.Contains(path, uint64(l.Peer)) {
			ways = append(ways, l)
		}
	}
	return ways
}

// post sends a part one hop further, and says whether it could. Chance picks the way, so a repetition can avoid a dead end.
func (m *Machine) post(d delivery, room int) bool {
	ways := slices.DeleteFunc(m.ways(d.ID, d.Path), func(l *link) bool { return l.Backlog() >= room })
	if len(ways) == 0 {
		return false
	}
	d.Path = append(d.Path, uint64(m.cfg.Self))
	ways[m.cfg.Random()%uint64(len(ways))].Write(recordPart, d.append(nil), 0)
	return true
}

func (m *Machine) sendParts() {
	for _, p := range m.waiting() {
		if p.strandAt != 0 && p.strandAt <= m.ticks {
			m.strand(p)
		}
		if p.due > m.ticks {
			continue
		}
		if p.ticket == 0 {
			p.ticket = m.cfg.Random() | 1
		}
		part := delivery{ID: p.id, Ticket: p.ticket}
		if p.pieces != nil {
			part.Piece = p.pieces[0]
		}
		if m.post(part, sendRoom) {
			p.pause = min(max(firstPause, 2*p.pause), longestPause)
			p.due = m.ticks + p.pause
		}
	}
}

func (m *Machine) takeDelivery(l *link, kind byte, body []byte) error {
	switch d, err := decodeDelivery(body); {
	case err != nil:
		return fmt.Errorf("%w: %w", spanning.ErrMalformed, err)
	case !l.State.common.Has(d.ID):
	case kind == recordPart && m.interest.Has(d.ID) && !m.leaving:
		m.takePart(l, d)
	case kind == recordPart:
		m.post(d, relayRoom)
	case len(d.Path) > 0:
		m.Confirm(Receipt{d})
	default:
		m.takeReceipt(l, d)
	}
	return nil
}

func (m *Machine) takePart(l *link, d delivery) {
	v := m.open(d.ID)
	// The nodes on its way have not joined the piece, so it is news for that link too.
	if err := guarded(func() error { return m.join(v, d.Piece, 0) }); err != nil {
		l.State.unreadable(d.ID, err)
		return
	}
	v.entrusted = true
	d.Piece, d.Hash = nil, v.state.Hash()
	m.out.Receipts = append(m.out.Receipts, Receipt{d})
}

// Confirm sends a receipt back, at the next tick.
func (m *Machine) Confirm(r Receipt) {
	d, last := r.answer, len(r.answer.Path)-1
	for _, l := range m.net.Links() {
		if last >= 0 && uint64(l.Peer) == d.Path[last] && l.State.agreed {
			d.Path = d.Path[:last]
			l.Write(recordReceipt, d.append(nil), 0)
			return
		}
	}
}

func (m *Machine) takeReceipt(l *link, d delivery) {
	p := m.parcels[d.ID]
	switch {
	case p == nil || p.ticket == 0 || p.ticket != d.Ticket:
		return
	case d.Hash == p.state.Hash():
		p.pieces = nil
	case p.pieces != nil:
		p.pieces = p.pieces[1:]
	default:
		var err error
		if p.pieces, err = piecesOf(p.state, nil); err != nil {
			l.State.unreadable(p.id, err)
			return
		}
	}
	p.ticket, p.due, p.pause = 0, 0, 0
	if len(p.pieces) > 0 {
		return
	}
	if delete(m.parcels, p.id); p.strandAt == 0 {
		m.out.Delivered = append(m.out.Delivered, p.id)
	}
}
