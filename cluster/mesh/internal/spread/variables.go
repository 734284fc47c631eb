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

// This file has the replicas that a node keeps, for itself or to forward them. Local writes (Write) and the neighbours' deltas
// (handleDeltas) both go through join. join queues the novelty (the part of the delta that was new), and reports it to the host if
// the variable is in the interest (the set that the node wants for itself). At the next tick, sendNovelties merges the queued
// novelties and writes them to each link whose scope (the set of variables that it carries) has the variable.

// variable is this node's replica of one variable. The machine keeps it only once something has been joined into it.
type variable struct {
	id             wire.ID
	state          wire.Object
	novelties      []novelty // the novelties that wait for the next tick
	needsHandover  bool      // whether it has changed while outside the interest, and no delivery includes that change yet
	deliverOnLeave bool      // whether this node has written to it, or has accepted a delivery of it

	actor       crdt.Actor // the replica id of this node's writes; 0 before the first write
	writerState []byte     // the private data of actor about this variable, such as its count of dots
	writes      int
}

type novelty struct {
	delta []byte
	from  machine.NodeID // 0: this node
}

// gapWrites is the number of writes after which the gaps in this node's dots are closed. The parts of a composed type share one
// dot counter, so each part sees gaps in the sequence, which take up space in the state. See crdt.CloseGaps.
const gapWrites = 256

type gapCloser interface {
	CloseGaps(actor crdt.Actor, writerState []byte) ([]byte, error)
}

// newActor chooses a random replica id for the variables that are first written from now on. 0 means no id, and the ids from
// crdt.FirstOverlay on are reserved for devices.
func (m *Machine) newActor() { m.actor = crdt.Actor(m.cfg.Random())%(crdt.FirstOverlay-1) + 1 }

func (m *Machine) find(id wire.ID) *variable { return m.variables[id.Kind()][id.Key()] }

// findOrNew returns a variable, or an empty one that the machine keeps only when something is joined into it.
func (m *Machine) findOrNew(id wire.ID) *variable {
	if v := m.find(id); v != nil {
		return v
	}
	return &variable{id: id, state: m.cfg.Kinds[id.Kind()].Lattice.New()}
}

// State returns the state of a variable of a known kind. The caller must not change it.
func (m *Machine) State(id wire.ID) wire.Object { return m.findOrNew(id).state }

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

// dropOutside forgets the variables outside a scope, and begins to deliver the forwarded ones to nodes that want them (deliver.go).
func (m *Machine) dropOutside(s Scope) {
	written := false
	for _, v := range m.inScope(m.allKinds.notCoveredBy(s)) {
		if !s.Has(v.id) && m.handOver(v) {
			written = written || v.actor == m.actor
			delete(m.variables[v.id.Kind()], v.id.Key())
		}
	}

	if written { // the replica id's counters were dropped with the variable, so the id would repeat dots
		m.newActor()
	}
}

// catchPanic calls f, and converts a panic into an error, because a lattice may be the application's own code.
func catchPanic(f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("its type panicked: %v", p)
		}
	}()

	return f()
}

// Write applies an operation to a variable of the node's interest. now is in nanoseconds since 1970.
func (m *Machine) Write(id wire.ID, now int64, op []byte) error {
	v := m.findOrNew(id)
	if v.actor == 0 {
		v.actor = m.actor
	}

	return catchPanic(func() error {
		prepared, err := v.state.Prepare(now, op)
		if err != nil {
			return err
		}

		delta, writerState, err := v.effect(m.cfg.Kinds[id.Kind()].Lattice, prepared)
		if err != nil {
			return err
		}
		if len(delta) > spanning.MaxRecord/2 {
			return fmt.Errorf("%w: the change has %d bytes: make it in parts", wire.ErrTooLarge, len(delta))
		}
		if err := m.join(v, delta, 0); err != nil {
			return err
		}

		v.writerState = writerState
		v.deliverOnLeave = true
		m.closeGaps(v)

		return nil
	})
}

// effect turns an operation into a delta. It refuses an amount that the node's count in a counter cannot hold.
func (v *variable) effect(l wire.Lattice, op []byte) (delta, writerState []byte, err error) {
	if exact, ok := l.(wire.ExactLattice); ok {
		return exact.EffectExactly(v.actor, v.writerState, op, nil, nil)
	}
	return l.Effect(v.actor, v.writerState, op)
}

func (m *Machine) closeGaps(v *variable) {
	v.writes++
	if g, ok := v.state.(gapCloser); ok && v.writes%gapWrites == 0 {
		if delta, err := g.CloseGaps(v.actor, v.writerState); err == nil {
			_ = m.join(v, delta, 0) // gaps that remain only cost space
		}
	}
}

// Adopt takes over a state from the node's store, or from a delivery that is cancelled. Without links there is no node to send
// novelties to, so a variable that the machine lacks is installed as it is. Otherwise the state is joined like a local write.
func (m *Machine) Adopt(id wire.ID, state wire.Object) error {
	if m.find(id) == nil && len(m.net.Links()) == 0 {
		m.variables[id.Kind()][id.Key()] = &variable{id: id, state: state}
		return nil
	}

	chunks, err := state.Pieces(nil, chunkSize)
	if err != nil {
		return err
	}

	for chunk := range chunks {
		if err := m.join(m.findOrNew(id), chunk, 0); err != nil {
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

	added, err := v.state.Join(delta)
	if err != nil || len(added) == 0 {
		return err
	}

	if len(v.novelties) == 0 {
		m.variables[v.id.Kind()][v.id.Key()], m.changed = v, append(m.changed, v)
	}

	v.novelties = append(v.novelties, novelty{added, from})
	if m.interest.Has(v.id) {
		m.out.Changes = append(m.out.Changes, Change{v.id, added})
	} else {
		v.needsHandover = true
	}

	return nil
}

func (m *Machine) handleDeltas(l *link, items []item) (err error) {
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

		if err := catchPanic(func() error { return m.join(m.findOrNew(i.ID), i.Data, l.Peer) }); err != nil {
			l.State.warnUnreadable(i.ID, err)
		}
	}

	return nil
}

// sendNovelties sends each neighbour the novelties in its scope, except those that came from it.
func (m *Machine) sendNovelties() {
	if len(m.changed) == 0 {
		return
	}

	var all, recipients []*batch
	for _, l := range m.net.Links() {
		if len(l.State.scope) > 0 && m.cfg.Mode != deltasync.State {
			all = append(all, &batch{link: l, kind: recordDeltas})
		}
	}

	for _, v := range m.changed {
		recipients = recipients[:0]
		for _, b := range all {
			lacks := slices.ContainsFunc(v.novelties, func(n novelty) bool { return n.from != b.link.Peer })
			if lacks && b.link.State.scope.Has(v.id) {
				recipients = append(recipients, b)
			}
		}

		if kind := m.cfg.Kinds[v.id.Kind()]; kind.Counter {
			v.sendCounts(recipients)
		} else {
			m.sendDeltas(v, recipients, kind.Lattice)
		}

		v.novelties = nil
	}

	for _, b := range all {
		b.flush()
	}

	m.changed = nil
}

// sendCounts sends the novelties of a counter as packed per-replica counts. No neighbour gets the counts that came from it.
func (v *variable) sendCounts(batches []*batch) {
	var lists [][]spanning.Row
	for _, n := range v.novelties {
		if slices.ContainsFunc(batches, func(b *batch) bool { return b.link.Peer != n.from }) {
			lists = append(lists, spanning.RowsOf(n.delta, n.from))
		}
	}

	merged := spanning.Merge(lists)
	replicaCounts := make([]spanning.Row, 0, len(merged))
	for _, b := range batches {
		replicaCounts = replicaCounts[:0]
		for _, r := range merged {
			if r.From != b.link.Peer {
				replicaCounts = append(replicaCounts, r)
			}
		}

		b.addDelta(item{ID: v.id, Packed: b.link.State.packer.Pack(nil, replicaCounts)}, len(replicaCounts))
	}
}

func (m *Machine) sendDeltas(v *variable, batches []*batch, lattice wire.NamingLattice) {
	var mergedAll [][]byte // all novelties merged, for the neighbours from which none of them came
	for _, b := range batches {
		var deltas [][]byte
		for _, n := range v.novelties {
			if n.from != b.link.Peer {
				deltas = append(deltas, n.delta)
			}
		}

		if len(deltas) < len(v.novelties) {
			deltas = mergeDeltas(lattice, deltas)
		} else {
			if mergedAll == nil {
				mergedAll = mergeDeltas(lattice, deltas)
			}
			deltas = mergedAll
		}

		for _, delta := range deltas {
			b.addDelta(item{ID: v.id, Data: delta}, m.entries(v.id, delta))
		}
	}
}

// mergeDeltas joins deltas into fewer deltas, each of at most about chunkSize.
func mergeDeltas(lattice wire.NamingLattice, deltas [][]byte) (sums [][]byte) {
	for len(deltas) > 0 {
		n := 1
		for size := len(deltas[0]); n < len(deltas) && size+len(deltas[n]) <= chunkSize; n++ {
			size += len(deltas[n])
		}

		group := deltas[:n]
		if n > 1 {
			_ = catchPanic(func() error { // after an error the deltas are sent unmerged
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
