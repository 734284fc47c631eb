package spread

import (
	"fmt"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/internal/spanning"
	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/overlay/deltasync"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the replicas that a node keeps, for itself or to forward them. Local writes (Write) and the neighbours'
// deltas (takeDeltas) both go through join. That queues the novelty, and reports it to the host if the variable is in the
// interest. At the next tick, sendNews merges the queued novelties and writes them to each link whose scope has the
// variable.

// variable is this node's replica of one variable. The machine keeps it only once something has been joined into it.
type variable struct {
	id        wire.ID
	state     wire.Object
	novelties []novelty // that wait for the next tick
	relayed   bool      // it has grown outside the interest, and no delivery has that growth yet
	entrusted bool      // this node has written to it, or has taken over a delivery of it

	actor  crdt.Actor // the replica id of this node's writes; 0 before the first
	own    []byte     // the private record of actor for this variable, such as its count of dots
	writes int
}

type novelty struct {
	delta []byte
	from  machine.NodeID // 0: this node
}

// gapWrites is after how many writes the gaps of this node's dots are closed. The parts of a composed type share one count
// of dots, so each part sees gaps in it, which take room in the state. See crdt.CloseGaps.
const gapWrites = 256

type gapped interface {
	CloseGaps(actor crdt.Actor, own []byte) ([]byte, error)
}

// newActor draws a replica id for the variables that are first written from now on. 0 is none, and the ids from
// crdt.FirstOverlay on are reserved for devices.
func (m *Machine) newActor() { m.actor = crdt.Actor(m.cfg.Random())%(crdt.FirstOverlay-1) + 1 }

func (m *Machine) find(id wire.ID) *variable { return m.variables[id.Kind()][id.Key()] }

// open returns a variable, or an empty one that the machine keeps only when something is joined into it.
func (m *Machine) open(id wire.ID) *variable {
	if v := m.find(id); v != nil {
		return v
	}
	return &variable{id: id, state: m.cfg.Kinds[id.Kind()].Lattice.New()}
}

// State returns the state of a variable of a known kind. The caller must not change it.
func (m *Machine) State(id wire.ID) wire.Object { return m.open(id).state }

// IDs returns the variables that the node has in a scope, sorted.
func (m *Machine) IDs(s Scope) (ids []wire.ID) {
	for _, v := range m.inScope(s) {
		ids = append(ids, v.id)
	}
	return ids
}

// Count returns how many variables the node has for itself, and for others.
func (m *Machine) Count() (held, forwarded int) {
	for kind, family := range m.variables {
		if m.interest.Covers(Region{Kind: kind}) {
			held += len(family)
			continue
		}

		for _, v := range family {
			if m.interest.Has(v.id) {
				held++
			} else {
				forwarded++
			}
		}
	}

	return held, forwarded
}

// inScope returns the variables that the node has in a scope, sorted by kind and key.
func (m *Machine) inScope(s Scope) (all []*variable) {
	for i, r := range s {
		if i > 0 && s[i-1].Kind == r.Kind {
			continue
		}

		start := len(all)
		for _, v := range m.variables[r.Kind] {
			if s.Has(v.id) {
				all = append(all, v)
			}
		}

		slices.SortFunc(all[start:], func(a, b *variable) int { return strings.Compare(a.id.Key(), b.id.Key()) })
	}

	return all
}

// dropOutside forgets the variables outside a scope, and begins to deliver those that were forwarded.
func (m *Machine) dropOutside(s Scope) {
	written := false
	for _, v := range m.inScope(m.known.beyond(s)) {
		if !s.Has(v.id) && m.handOver(v) {
			written = written || v.actor == m.actor
			delete(m.variables[v.id.Kind()], v.id.Key())
		}
	}

	if written { // the replica id's counts went with the variable, so the id would repeat dots
		m.newActor()
	}
}

// guarded returns a panic as an error: a lattice may be the application's own.
func guarded(f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("its type panicked: %v", p)
		}
	}()

	return f()
}

// Write applies an operation to a variable of the node's interest. now is in nanoseconds since 1970.
func (m *Machine) Write(id wire.ID, now int64, op []byte) error {
	v := m.open(id)
	if v.actor == 0 {
		v.actor = m.actor
	}

	return guarded(func() error {
		prepared, err := v.state.Prepare(now, op)
		if err != nil {
			return err
		}

		delta, own, err := v.effect(m.cfg.Kinds[id.Kind()].Lattice, prepared)
		if err != nil {
			return err
		}
		if len(delta) > spanning.MaxRecord/2 {
			return fmt.Errorf("%w: the change has %d bytes: make it in parts", wire.ErrTooLarge, len(delta))
		}
		if err := m.join(v, delta, 0); err != nil {
			return err
		}

		v.own = own
		v.entrusted = true
		m.closeGaps(v)

		return nil
	})
}

// effect turns an operation into a delta. It refuses an amount that the node's row of a counter cannot hold.
func (v *variable) effect(l wire.Lattice, op []byte) (delta, own []byte, err error) {
	if exact, ok := l.(wire.ExactLattice); ok {
		return exact.EffectExactly(v.actor, v.own, op, nil, nil)
	}
	return l.Effect(v.actor, v.own, op)
}

func (m *Machine) closeGaps(v *variable) {
	v.writes++
	if g, ok := v.state.(gapped); ok && v.writes%gapWrites == 0 {
		if delta, err := g.CloseGaps(v.actor, v.own); err == nil {
			_ = m.join(v, delta, 0) // gaps that stay cost only room
		}
	}
}

// Adopt takes over a state from the node's store, or from a delivery that is taken back. Without links there is nobody to
// send novelties to, so a variable that the machine lacks is installed as it is. Otherwise the state is joined like a local
// write.
func (m *Machine) Adopt(id wire.ID, state wire.Object) error {
	if m.find(id) == nil && len(m.net.Links()) == 0 {
		m.variables[id.Kind()][id.Key()] = &variable{id: id, state: state}
		return nil
	}

	pieces, err := state.Pieces(nil, pieceSize)
	if err != nil {
		return err
	}

	for piece := range pieces {
		if err := m.join(m.open(id), piece, 0); err != nil {
			return err
		}
	}

	return nil
}

// join merges a delta from a neighbour, or from this node if from is 0, and queues the novelty.
func (m *Machine) join(v *variable, delta []byte, from machine.NodeID) error {
	if len(delta) == 0 {
		return nil
	}

	news, err := v.state.Join(delta)
	if err != nil || len(news) == 0 {
		return err
	}

	if len(v.novelties) == 0 {
		m.variables[v.id.Kind()][v.id.Key()], m.news = v, append(m.news, v)
	}

	v.novelties = append(v.novelties, novelty{news, from})
	if m.interest.Has(v.id) {
		m.out.Changes = append(m.out.Changes, Change{v.id, news})
	} else {
		v.relayed = true
	}

	return nil
}

func (m *Machine) takeDeltas(l *link, items []item) (err error) {
	for _, i := range items {
		if len(i.Packed) > 0 { // unpack even what is no longer wanted: it may add replica ids to the unpacker's table
			i.Data, err = l.State.unpacker.Unpack(i.Packed)
			if err != nil {
				return fmt.Errorf("%w: %w", spanning.ErrMalformed, err)
			}
		}

		if !l.State.scope.Has(i.ID) {
			continue
		}

		if err := guarded(func() error { return m.join(m.open(i.ID), i.Data, l.Peer) }); err != nil {
			l.State.unreadable(i.ID, err)
		}
	}

	return nil
}

// sendNews sends each neighbour the novelties in its scope, without those that came from it.
func (m *Machine) sendNews() {
	if len(m.news) == 0 {
		return
	}

	var all, wanting []*batch
	for _, l := range m.net.Links() {
		if len(l.State.scope) > 0 && m.cfg.Mode != deltasync.State {
			all = append(all, &batch{link: l, kind: recordDeltas})
		}
	}

	for _, v := range m.news {
		wanting = wanting[:0]
		for _, b := range all {
			lacks := slices.ContainsFunc(v.novelties, func(n novelty) bool { return n.from != b.link.Peer })
			if lacks && b.link.State.scope.Has(v.id) {
				wanting = append(wanting, b)
			}
		}

		if kind := m.cfg.Kinds[v.id.Kind()]; kind.Counter {
			v.sendRows(wanting)
		} else {
			m.sendDeltas(v, wanting, kind.Lattice)
		}

		v.novelties = nil
	}

	for _, b := range all {
		b.flush()
	}

	m.news = nil
}

// sendRows sends the novelties of a counter as packed rows. No neighbour gets the rows that came from it.
func (v *variable) sendRows(to []*batch) {
	var lists [][]spanning.Row
	for _, n := range v.novelties {
		if slices.ContainsFunc(to, func(b *batch) bool { return b.link.Peer != n.from }) {
			lists = append(lists, spanning.RowsOf(n.delta, n.from))
		}
	}

	merged := spanning.Merge(lists)
	rows := make([]spanning.Row, 0, len(merged))
	for _, b := range to {
		rows = rows[:0]
		for _, r := range merged {
			if r.From != b.link.Peer {
				rows = append(rows, r)
			}
		}

		b.addDelta(item{ID: v.id, Packed: b.link.State.packer.Pack(nil, rows)}, len(rows))
	}
}

func (m *Machine) sendDeltas(v *variable, to []*batch, lattice wire.NamingLattice) {
	var ofAll [][]byte // the sum of all novelties, for each neighbour from which none of them came
	for _, b := range to {
		var deltas [][]byte
		for _, n := range v.novelties {
			if n.from != b.link.Peer {
				deltas = append(deltas, n.delta)
			}
		}

		if len(deltas) < len(v.novelties) {
			deltas = summed(lattice, deltas)
		} else {
			if ofAll == nil {
				ofAll = summed(lattice, deltas)
			}
			deltas = ofAll
		}

		for _, delta := range deltas {
			b.addDelta(item{ID: v.id, Data: delta}, m.entries(v.id, delta))
		}
	}
}

// summed joins deltas into few, of about pieceSize at most.
func summed(lattice wire.NamingLattice, deltas [][]byte) (sums [][]byte) {
	for len(deltas) > 0 {
		n := 1
		for size := len(deltas[0]); n < len(deltas) && size+len(deltas[n]) <= pieceSize; n++ {
			size += len(deltas[n])
		}

		group := deltas[:n]
		if n > 1 {
			_ = guarded(func() error { // after an error they travel as they are
				sum, err := lattice.Sum(group)
				if err == nil {
					group = [][]byte{sum}
				}
				return err
			})
		}

		sums = append(sums, group...)
		deltas = deltas[n:]
	}

	return sums
}
