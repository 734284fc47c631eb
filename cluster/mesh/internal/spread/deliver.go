package spread

import (
	"errors"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/spanning"
	"github.com/martinelli-go/martinelli/cluster/overlay/deltasync"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file makes sure that no write is lost when a node stops holding or forwarding a variable. A node holds the variables that it
// wants for itself (its interest), and forwards those that nodes on both sides of it want. When that ends, it delivers the
// variable: it keeps the state in Machine.undelivered, and transfers it in chunks. At each tick, sendChunks sends the
// chunks that are due towards a node that wants the variable. That node joins the chunk (handleChunk), and its host (mesh.Node) stores
// it and calls Confirm. The receipt returns along the chunk's path (handleReceipt). The first chunk is empty, and only asks for
// a hash. If the hashes differ, the state follows chunk by chunk.

const (
	// A chunk without a receipt is resent with exponential backoff, between these numbers of ticks.
	minRetryTicks, maxRetryTicks = 32, 512
	// No chunk is written to a link whose backlog has reached this many bytes. Chunks that this node relays have a higher limit
	// than its own.
	maxSendBacklog, maxRelayBacklog = 2 * chunkSize, 4 * chunkSize
	// persistTicks is how many ticks a forwarded variable waits for a receipt before it is stored.
	persistTicks = 2 * minRetryTicks
)

// outgoing is a variable that is being delivered. The node no longer wants or forwards it, and it may have writes that no
// interested node has.
type outgoing struct {
	id     wire.ID
	state  wire.Object
	chunks [][]byte // the chunks without a receipt; nil while the node only asks for a hash

	chunkID         uint64 // identifies the chunk in flight; 0 before it is sent
	due, retryTicks uint64 // the tick at which the chunk is resent, and the current backoff in ticks
	persistAt       uint64 // the tick at which the host is to store it; 0 if that is done or not needed
}

// A Receipt confirms that this node has received a chunk that another node has delivered. See [Machine.Confirm].
type Receipt struct{ answer delivery }

// Deliver keeps the state of a variable outside the interest, until nodes that want it have stored all of it.
func (m *Machine) Deliver(id wire.ID, state wire.Object) {
	if m.undelivered == nil {
		m.undelivered = map[wire.ID]*outgoing{}
	}
	m.undelivered[id] = &outgoing{id: id, state: state}
	m.outbox = append(m.outbox, m.undelivered[id])
}

// handOver begins to deliver a forwarded variable, because its writers may have left. It reports whether the variable may be
// dropped. A variable that has not grown outside the interest since its last handover (see variable.needsHandover) needs no delivery.
//
// An earlier delivery of the variable is replaced, so its state is joined into this one first. If that fails, the variable is
// kept.
func (m *Machine) handOver(v *variable) bool {
	if !v.needsHandover || m.cfg.noHandover.On() {
		return true
	}

	earlier := m.undelivered[v.id]
	if earlier != nil && earlier.state != v.state && joinInto(v.state, earlier.state) != nil {
		return false
	}

	m.Deliver(v.id, v.state)
	v.needsHandover = false

	switch p := m.undelivered[v.id]; {
	case earlier == nil:
		p.persistAt = m.ticks + persistTicks
	case earlier.persistAt != 0:
		p.persistAt = earlier.persistAt
	default: // the store has an older state
		m.persist(p)
	}

	return true
}

// joinInto joins other into state.
func joinInto(state, other wire.Object) error {
	return catchPanic(func() error {
		chunks, err := chunksOf(other, nil)
		for i := 0; i < len(chunks) && err == nil; i++ {
			_, err = state.Join(chunks[i])
		}
		return err
	})
}

// persist asks the host to store a forwarded variable that has no receipt yet.
func (m *Machine) persist(p *outgoing) {
	p.persistAt, m.out.Stranded = 0, append(m.out.Stranded, Stranded{p.id, p.state})
}

// HandOver begins to deliver all variables that the node has forwarded so far.
func (m *Machine) HandOver() {
	for _, v := range m.inScope(m.allKinds.notCoveredBy(m.interest)) {
		if !m.interest.Has(v.id) {
			m.handOver(v)
		}
	}
}

// Leave is for a node that is about to lose its state. It delivers the variables that the node has written, or has accepted a
// delivery of. The node accepts no more deliveries from other nodes, because two leaving nodes could otherwise confirm each other's
// deliveries. The host must not write or set the interest afterwards.
func (m *Machine) Leave() {
	m.leaving = true
	m.routesStale = true

	for _, v := range m.inScope(m.interest) {
		if v.deliverOnLeave {
			m.Deliver(v.id, v.state)
		}
	}
}

// Leaving reports whether Leave was called.
func (m *Machine) Leaving() bool { return m.leaving }

// Stop prepares the node to stop. It asks the host to store the forwarded variables that have no receipt.
func (m *Machine) Stop() {
	m.HandOver()
	for _, p := range m.pendingDeliveries() {
		if p.persistAt != 0 {
			m.persist(p)
		}
	}
}

// Undelivered counts the variables that wait for a receipt.
func (m *Machine) Undelivered() int { return len(m.undelivered) }

// OldestUndelivered returns the variable that has waited longest for a receipt.
func (m *Machine) OldestUndelivered() (id wire.ID, found bool) {
	if all := m.pendingDeliveries(); len(all) > 0 {
		return all[0].id, true
	}
	return id, false
}

// Abandon cancels all deliveries.
func (m *Machine) Abandon() {
	m.undelivered = nil
	m.outbox = nil
}

// Delivering reports whether an undelivered variable is wanted by a node on the other side of some link.
func (m *Machine) Delivering() bool {
	for _, p := range m.undelivered {
		// Without a tree, an interest keeps circulating in a cycle of links after its node has dropped it.
		maybeStale := m.cfg.Mode != deltasync.Tree && p.retryTicks > minRetryTicks
		if !maybeStale && len(m.linksWanting(p.id, nil)) > 0 {
			return true
		}
	}

	return false
}

// updateDeliveries is called after the interest has changed. It restores the undelivered variables that are wanted again, and
// begins to deliver those that were dropped.
func (m *Machine) updateDeliveries(dropped Scope) (err error) {
	for _, p := range m.pendingDeliveries() {
		if !m.interest.Has(p.id) {
			continue
		}

		delete(m.undelivered, p.id)
		if v := m.find(p.id); v == nil || v.state.Hash() != p.state.Hash() {
			err = errors.Join(err, m.Adopt(p.id, p.state))
		}

		m.findOrNew(p.id).deliverOnLeave = true
	}

	for _, v := range m.inScope(dropped) {
		if !m.interest.Has(v.id) && !m.cfg.noDelivering.On() {
			m.Deliver(v.id, v.state)
		}
	}

	return err
}

// pendingDeliveries returns the undelivered variables, oldest first.
func (m *Machine) pendingDeliveries() []*outgoing {
	if len(m.undelivered) == 0 {
		m.Abandon() // frees the memory of the map and the slice
	} else if len(m.outbox) > len(m.undelivered) {
		m.outbox = slices.DeleteFunc(m.outbox, func(p *outgoing) bool { return m.undelivered[p.id] != p })
	}

	return m.outbox
}

// linksWanting returns the links on whose other side a variable is wanted, except the links to the nodes in path.
func (m *Machine) linksWanting(id wire.ID, path []uint64) (links []*link) {
	for _, l := range m.net.Links() {
		if l.State.peerInterest.Has(id) && l.State.compatibleKinds.Has(id) && !slices.Contains(path, uint64(l.Peer)) {
			links = append(links, l)
		}
	}

	return links
}

// routeChunk sends a chunk one hop further, and reports whether it could. The link is chosen at random, so that a retry can avoid a
// dead end.
func (m *Machine) routeChunk(d delivery, maxBacklog int) bool {
	links := slices.DeleteFunc(m.linksWanting(d.ID, d.Path), func(l *link) bool { return l.Backlog() >= maxBacklog })
	if len(links) == 0 {
		return false
	}

	d.Path = append(d.Path, uint64(m.cfg.Self))
	links[m.cfg.Random()%uint64(len(links))].Write(recordChunk, d.append(nil), 0)
	return true
}

// sendChunks asks the host to store the forwarded variables that have waited too long, and sends the current chunk of each delivery
// that is due. A resent chunk keeps its id, so the receipt for any of its copies counts.
func (m *Machine) sendChunks() {
	for _, p := range m.pendingDeliveries() {
		if p.persistAt != 0 && p.persistAt <= m.ticks {
			m.persist(p)
		}

		if p.due > m.ticks {
			continue
		}

		if p.chunkID == 0 {
			p.chunkID = m.cfg.Random() | 1
		}

		d := delivery{ID: p.id, Ticket: p.chunkID}
		if p.chunks != nil {
			d.Piece = p.chunks[0]
		}

		if m.routeChunk(d, maxSendBacklog) {
			p.retryTicks = min(max(minRetryTicks, 2*p.retryTicks), maxRetryTicks)
			p.due = m.ticks + p.retryTicks
		}
	}
}

// handleDelivery handles a chunk or a receipt. It forwards those that are meant for another node.
func (m *Machine) handleDelivery(l *link, kind byte, body []byte) error {
	switch d, err := decodeDelivery(body); {
	case err != nil:
		return fmt.Errorf("%w: %w", spanning.ErrMalformed, err)
	// Dropped: one of the two builds cannot read the kind.
	case !l.State.compatibleKinds.Has(d.ID):
	case kind == recordChunk && m.interest.Has(d.ID) && !m.leaving:
		m.handleChunk(l, d)
	case kind == recordChunk: // for another node
		m.routeChunk(d, maxRelayBacklog)
	case len(d.Path) > 0: // a receipt for another node
		m.Confirm(Receipt{d})
	default:
		m.handleReceipt(l, d)
	}

	return nil
}

// handleChunk joins a chunk that is meant for this node, which is responsible for those writes from now on. The host sends the
// receipt when it has stored them.
func (m *Machine) handleChunk(l *link, d delivery) {
	v := m.findOrNew(d.ID)

	// The intermediate nodes have not joined the chunk, so its new part must be sent over the incoming link too.
	if err := catchPanic(func() error { return m.join(v, d.Piece, 0) }); err != nil {
		l.State.warnUnreadable(d.ID, err)
		return
	}

	v.deliverOnLeave = true
	d.Piece, d.Hash = nil, v.state.Hash()
	m.out.Receipts = append(m.out.Receipts, Receipt{d})
}

// Confirm sends a receipt back, at the next tick.
func (m *Machine) Confirm(r Receipt) {
	d := r.answer
	last := len(r.answer.Path) - 1
	for _, l := range m.net.Links() {
		if last >= 0 && uint64(l.Peer) == d.Path[last] && l.State.handshakeDone {
			d.Path = d.Path[:last]
			l.Write(recordReceipt, d.append(nil), 0)
			return
		}
	}
}

// handleReceipt advances a delivery of this node. Equal hashes end it, and so does the receipt for the last chunk. If the receipt
// for the first, empty chunk has a different hash, the state is split into chunks, which sendChunks sends one at a time.
func (m *Machine) handleReceipt(l *link, d delivery) {
	p := m.undelivered[d.ID]
	switch {
	// The receipt is for a chunk that is no longer in flight.
	case p == nil || p.chunkID == 0 || p.chunkID != d.Ticket:
		return
	case d.Hash == p.state.Hash():
		p.chunks = nil
	case p.chunks != nil:
		p.chunks = p.chunks[1:]
	default:
		var err error
		p.chunks, err = chunksOf(p.state, nil)
		if err != nil {
			l.State.warnUnreadable(p.id, err)
			return
		}
	}

	p.chunkID = 0
	p.due = 0
	p.retryTicks = 0

	if len(p.chunks) > 0 {
		return
	}

	// While persistAt is set, the host has not stored this state, and has nothing to record.
	delete(m.undelivered, p.id)
	if p.persistAt == 0 {
		m.out.Delivered = append(m.out.Delivered, p.id)
	}
}
